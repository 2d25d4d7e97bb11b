// Locks, which make a file read-only for everyone but one user.
import { ApiError, request } from './api'
import { askChoice } from './dialogs'
import { element, listItem } from './dom'
import { notifyDone } from './notices'
import { emit, state } from './state'
import type { Entry, FileLock } from './types'
import { describeEntries, formatDateTime, formatList, t } from './format'

export const lockOf = (file: Entry) => state.activity.get(file.id)?.lock

export function describeLock({ own, by = '', since = '' }: FileLock) {
  const time = formatDateTime(since)
  return own ? t('drive.lock.own_since', { time }) : t('drive.lock.by_since', { user: by, time })
}

function showLock(file: Entry, lock?: FileLock) {
  const { lock: _old, open: _holder, ...rest } = state.activity.get(file.id) ?? { id: file.id }
  state.activity.set(file.id, lock ? { ...rest, lock } : rest)
  emit('activity', 'selection')
}

export async function lockFile(file: Entry) {
  showLock(file, await request<FileLock>('PUT', `files/${file.id}/lock`))
  notifyDone(t('drive.lock.locked', { name: describeEntries([file]) }))
}

/** Ends the user's own lock, or asks before it breaks another's. */
export async function unlockFile(file: Entry, lock: FileLock) {
  const name = describeEntries([file])
  if (!lock.own) {
    const text = `${describeLock(lock)}. ${t('drive.lock.break_effect')}`
    if (!(await askChoice(t('drive.lock.break_question', { name }), text, t('drive.action.break_lock')))) return
  }
  await request('DELETE', `files/${file.id}/lock${lock.own ? '' : '?break=1'}`)
  showLock(file)
  notifyDone(t('drive.lock.unlocked', { name }))
}

export const lockList = (locks: FileLock[]) => element('ul', {}, ...locks.map(lock => listItem(lock.path ?? '', [describeLock(lock)])))

/** Runs check. If other users' locks make it fail, offers to break them, and runs it again. */
export async function offerToBreakLocks<T>(check: () => Promise<T>): Promise<T> {
  try {
    return await check()
  } catch (error) {
    if (!(error instanceof ApiError && error.locks.length)) throw error
    const names = error.locks.map(lock => lock.path?.split('/').at(-1) ?? '')
    const title = t('drive.lock.break_question', { name: formatList(names) })
    const text = [element('div', { class: 'section' }, lockList(error.locks)), element('p', {}, t('drive.lock.break_effect'))]
    if (!(await askChoice(title, text, t('drive.action.break_lock')))) throw error
    for (const lock of error.locks) await request('DELETE', `files/${lock.file}/lock?break=1`)
    return offerToBreakLocks(check)
  }
}
