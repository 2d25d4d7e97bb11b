// Client for the node's HTTP API (/api/v1).
import { initialState } from './initialstate'
import type { BatchResult, Entry, FileLock, Listing, SlimmedMail, Step } from './types'
import { t } from './format'
import { showUnheard } from './notices'

/** A failed request. The message is translated for display. Status 0 means that no response arrived. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly detail = '',
    readonly slimmed?: SlimmedMail,
    code = '',
    readonly locks: FileLock[] = [],
  ) {
    super(lockMessage(locks) ?? codeMessage(code, detail) ?? errorMessage(status, detail))
  }

  /** Whether the same request may succeed later. */
  get retryable() {
    return [0, 401, 429, 502, 503, 504].includes(this.status)
  }
}

const saysNoCodes = (detail: string) => detail.includes('verification codes and notifications')

export const cannotSendCodes = (error: unknown) => error instanceof ApiError && saysNoCodes(error.detail)

const lockMessage = ([lock]: FileLock[]) =>
  lock && `${t('drive.error.locked')} (${lock.path}: ${t('drive.lock.by', { user: lock.by ?? '' })})`

const codeMessage = (code: string, detail: string) =>
  ({
    name_taken: t('drive.error.name_taken'),
    subfolder: t('drive.error.subfolder'),
    not_manager: t('drive.error.not_manager'),
    into_itself: t('drive.error.into_itself'),
    locked: t('drive.error.locked'),
    no_history: t('drive.error.no_history'),
    same_content: t('drive.replace.same_content'),
    blocked: t('drive.error.blocked', { error: detail }),
  })[code]

function errorMessage(status: number, detail: string) {
  switch (status) {
    case 0:
    case 502:
    case 504:
      return t('drive.error.no_response')
    case 401:
      return t('drive.error.logged_out')
    case 403:
      return t('drive.error.forbidden')
    case 404:
    case 410:
      return t('drive.error.not_found')
    case 412:
      return t('drive.error.conflict')
    case 413:
    case 507:
      return t('drive.error.quota_exceeded')
    case 503:
      return t('drive.error.try_later')
  }
  if (saysNoCodes(detail)) return t('drive.error.no_codes', { error: detail })
  return t('drive.error.unexpected', { error: detail || status })
}

/** Returns the decoded body of a successful response, or throws an ApiError. Errors from a proxy may not be JSON. */
export function parseResponse<T>(status: number, text: string): T {
  if (status >= 200 && status < 300) return text && JSON.parse(text)
  const { detail, hint, slimmed, code, locks } = JSON.parse(text.startsWith('{') ? text : '{}')
  throw new ApiError(status, hint ? `${detail} (${hint})` : detail, slimmed, code, locks)
}

export const hasStatus = (error: unknown, ...statuses: number[]) =>
  error instanceof ApiError && statuses.includes(error.status)

/** Sent with each request, so that the node rejects it if a different user has since logged in from another tab. */
export const accountHeader = { 'Valise-Account': initialState.account }

/** The options of a request that may take access away. The nodes that have not applied the change are shown. */
export const removesAccess = (options: RequestInit = {}): RequestInit => ({
  ...options,
  headers: { ...options.headers, 'Valise-Confirm': '1' },
})

export async function request<T>(method: string, path: string, body?: object, options: RequestInit = {}) {
  const throwNetworkError = () => {
    throw new ApiError(0)
  }
  const init = { ...options, method, body: JSON.stringify(body), headers: { ...accountHeader, ...options.headers } }
  const response = await fetch(`/api/v1/${path}`, init).catch(throwNetworkError)
  if (response.ok && 'Valise-Confirm' in init.headers) {
    showUnheard(response.headers.get('Valise-Unheard')?.split(',').map(decodeURIComponent) ?? [])
  }
  return parseResponse<T>(response.status, await response.text().catch(throwNetworkError))
}

export type Query = Record<string, string | number | undefined>

/** Encodes values as a query string, including the leading "?". Empty and zero values are omitted. */
export function queryString(values: Query) {
  const params = new URLSearchParams()
  for (const [name, value] of Object.entries(values)) {
    if (value) params.append(name, String(value))
  }
  const text = String(params)
  return text && `?${text}`
}

export const get = <T>(path: string, values: Query = {}) => request<T>('GET', path + queryString(values))

export const getEntry = async (id: string, path = '') => (await get<Listing>(`drive/${id}`, { path, limit: 1 })).entry

/** Yields a folder's listing page by page. The first page is small, so that it appears quickly on a slow connection. */
export async function* listPages(id: string, values: Query = {}) {
  let after: string | undefined
  do {
    const page = await get<Listing>(`drive/${id}`, { ...values, after, limit: after ? 10_000 : 300 })
    for (const entry of page.entries) {
      entry.drive = sharedFolderIdOf(page.entry)
    }
    yield page
    after = page.next
  } while (after)
}

export async function listFolder(id: string) {
  const all: Entry[] = []
  for await (const page of listPages(id)) {
    all.push(...page.entries)
  }
  return all
}

/** Returns the id of the shared folder that the folder's children belong to, if any. */
export const sharedFolderIdOf = (folder: Entry) => (folder.shared ? folder.id : folder.drive)

/** The number of steps or ids that one request can have. */
export const maxBatchSize = 200

export const chunks = <T>(items: T[], size: number) =>
  Array.from({ length: Math.ceil(items.length / size) }, (_, i) => items.slice(i * size, (i + 1) * size))

/**
 * Applies any number of steps in batches. onBatch is called after each successful batch, so that the caller knows which
 * steps were applied if a later batch fails.
 */
export async function batchUpdate(steps: Step[], onBatch?: (result: BatchResult) => void) {
  const options = steps.some(step => step.delete || (step.move && step.in)) ? removesAccess() : {}
  const entries: Entry[] = []
  for (const batch of chunks(steps, maxBatchSize)) {
    const result = await request<BatchResult>('POST', 'drive', { steps: batch }, options)
    entries.push(...result.entries)
    onBatch?.(result)
  }
  return entries
}
