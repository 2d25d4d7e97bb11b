// Asks before an action changes who has access as a side effect. The node previews the action.
import { linkHolders, linkOrigin, linkTerms, omissionNotes } from './accesstext'
import { ApiError, chunks, get, hasStatus, maxBatchSize, request } from './api'
import { askChoice } from './dialogs'
import { button, element, listItem } from './dom'
import { t } from './format'
import { lockList, offerToBreakLocks } from './locks'
import { replaceAttachment } from './replace'
import type { AccessAction, AccessChange, AccessLink, Activities, Audience, Entry, FileLock, Listing, Step } from './types'

const maxConcurrent = 4

export const stepActions = (steps: Step[]) => chunks(steps, maxBatchSize).map(batch => ({ steps: batch }))

/** A missing entry makes the action itself fail. */
const preview = (action: AccessAction) =>
  request<AccessChange>('POST', 'access/preview', action).catch(error => {
    if (!hasStatus(error, 404)) throw error
  })

function audienceList(title: string, audiences: Audience[]) {
  const links = new Map(audiences.flatMap(a => a.links).map(link => [link.link, link]))
  const members = new Map(audiences.flatMap(a => a.members).map(member => [member.address, member]))
  const more = Math.max(0, ...audiences.map(a => a.more_links ?? 0))
  const items = [
    ...Array.from(links.values(), l =>
      listItem(linkHolders(l), [t('drive.access.link_to', { name: l.path }), linkTerms(l), linkOrigin(l)]),
    ),
    ...Array.from(members.values(), m => listItem(m.name || m.address, [m.name && m.address, m.group && t('drive.access.group')])),
  ]
  if (more) items.push(listItem(t('drive.access.more_links', { count: more }), []))
  return items.length ? [element('div', { class: 'section' }, element('h3', {}, title), element('ul', {}, ...items))] : []
}

/** Lists the links that keep working, although people lose access. Their owner or a manager can revoke them. */
function remainingList(pinned: AccessLink[], others: AccessLink[]) {
  const links = [...pinned, ...others]
  const list = element('ul', {})
  const revokeActions = links.map(link => {
    const revoke = async () => {
      if (!item.parentNode) return
      const { entry } = await get<Listing>(`drive/${link.target}`)
      const drive = entry.shared ? entry.id : entry.drive
      await request('DELETE', link.own ? `links/${link.link}?file=${link.target}` : `shared/${drive}/links/${link.link}`)
      item.remove()
    }
    const notes = [`${link.path} · ${linkOrigin(link)}`, pinned.includes(link) && t('drive.access.pinned')]
    const item = listItem(linkHolders(link), notes, button(t('drive.links.revoke.button'), revoke))
    list.append(item)
    return revoke
  })
  const revokeAll = async (source: HTMLElement) => {
    for (const revoke of revokeActions) await revoke()
    source.remove()
  }
  const title = element('h3', {}, t('drive.access.remaining_links'))
  const all = links.length > 1 && button(t('drive.access.revoke_all'), revokeAll, '', 'outlined')
  return links.length ? [element('div', { class: 'section' }, title, list, all)] : []
}

const endedLockList = (locks: FileLock[]) =>
  locks.length ? [element('div', { class: 'section' }, element('h3', {}, t('drive.access.ended_locks')), lockList(locks))] : []

/** The new content of files, by their id. */
type Updates = Map<string, File | Entry | undefined>

/** Warns that messages still offer the version that was sent. Choosing Replace cancels the dialog that shows this. */
export function sentVersionWarning(mailed: AccessLink[], updates?: Updates) {
  if (!mailed.length) return []
  const items = mailed.map(link => {
    const replace = (source: HTMLElement) => {
      source.closest('dialog')?.close()
      return replaceAttachment(link, updates?.get(link.target))
    }
    const offer = link.own && button(t('drive.replace.title'), replace, '', 'outlined')
    return listItem(linkHolders(link), [`${link.path} · ${linkOrigin(link)}`, offer])
  })
  return [
    element(
      'div',
      { class: 'outcome' },
      element('p', {}, element('strong', {}, t('drive.access.sent_stays'))),
      mailed.some(link => link.own) && element('p', {}, t('drive.access.replace_offer')),
      element('ul', {}, ...items),
    ),
  ]
}

/** Returns the warning for a file that is about to be edited elsewhere. */
export const editWarning = async ({ id }: Entry) => sentVersionWarning((await preview({ id, upload: true }))?.mailed ?? [])

/** Returns a description of the actions' side effects, which is empty if there are none. */
export async function sideEffectsOf(actions: AccessAction[], updates?: Updates): Promise<HTMLElement[]> {
  const changes: AccessChange[] = []
  const isUpload = actions.every(action => action.upload)
  let incomplete = false
  try {
    for (const group of chunks(actions, maxConcurrent)) {
      for (const change of await offerToBreakLocks(() => Promise.all(group.map(preview)))) {
        // Members are the purpose of uploading to a shared place, not a side effect.
        if (change?.warnings && (!isUpload || change.gained.links.length || change.kept || change.mailed)) changes.push(change)
      }
    }
  } catch (error) {
    // An upload can wait in the queue until the connection returns, so the user decides.
    if (!(error instanceof ApiError && error.retryable && isUpload)) throw error
    incomplete = true
  }
  const notes = omissionNotes(changes.flatMap(c => c.omitted ?? []))
  if (changes.some(c => c.kept)) notes.push(t('drive.access.kept'))
  if (incomplete || changes.some(c => c.incomplete)) notes.push(t('drive.access.incomplete'))
  return [
    ...sentVersionWarning(changes.flatMap(c => c.mailed ?? []), updates),
    ...audienceList(t('drive.access.gained'), changes.map(c => c.gained)),
    ...audienceList(t('drive.access.lost'), changes.map(c => c.lost)),
    ...audienceList(t('drive.access.keep_copy'), changes.map(c => ({ members: c.keep_copy ?? [], links: [] }))),
    ...remainingList(changes.flatMap(c => c.pinned ?? []), changes.flatMap(c => c.remaining ?? [])),
    ...endedLockList(changes.flatMap(c => c.ended_locks ?? [])),
    ...notes.map(note => element('p', { class: 'outcome' }, note)),
  ]
}

/** Reports whether to go ahead. It asks only if there are side effects, with label on the button that confirms. */
export const confirmSideEffects = async (label: string, actions: AccessAction[], title?: string) =>
  confirmEffects(label, await sideEffectsOf(actions), title)

const confirmEffects = async (label: string, effects: HTMLElement[], title = t('drive.access.confirm_title')) =>
  !effects.length || !!(await askChoice(title, effects, label))

/** Adds the side effects to the text of a question that is asked in any case. */
export const withSideEffects = async (text: string, actions: AccessAction[]) => [
  element('p', {}, text),
  ...(await sideEffectsOf(actions)),
]

export const confirmUpload = async (targets: { id: string }[], label = t('drive.action.upload'), updates?: Updates) =>
  confirmEffects(label, await sideEffectsOf(targets.map(({ id }) => ({ id, upload: true })), updates), t('drive.access.upload_title'))

/** Selects the entries that have links of their own, which saves previewing each entry of a large upload. */
export async function linkedAmong(entries: Entry[]) {
  const linked: { id: string }[] = []
  for (const batch of chunks(entries, maxBatchSize)) {
    const marks = await get<Activities>(`activity?${batch.map(e => `id=${e.id}`).join('&')}`).catch(() => {})
    linked.push(...(marks?.entries.filter(e => e.links || e.others_links) ?? batch))
  }
  return linked
}
