// File operations (create, move, copy, delete, restore) and their undo steps.
import { batchUpdate, listFolder, removesAccess, request, sharedFolderIdOf } from './api'
import { askChoice, promptName } from './dialogs'
import { validateName } from './files'
import { folderUrl, load, navigate } from './navigation'
import { notify, notifyDone, notifySticky } from './notices'
import { emit, refreshShared, state } from './state'
import type { BatchResult, Entry, Rewound, Step } from './types'
import { describeEntries, displayName, foldName, formatDateTime, formatList, t } from './format'

export async function newFolder(parent: Entry) {
  let created: Entry[] = []
  await promptName(t('drive.action.new_folder'), t('drive.common.create'), async name => {
    created = await batchUpdate([{ make: validateName(name), in: parent.id }])
  })
  state.revealId = created[0]?.id ?? ''
  emit('selection')
  return created[0]
}

/**
 * Runs action and shows the message that it returns, with an Undo button. The action adds to undoSteps as it goes, so
 * the completed part can be undone even if the rest fails. It adds a sentence to consequences for each side effect.
 *
 * intoShared means that the action copies files into a shared folder. Undo leaves those copies in the folder's trash,
 * because other members may have edited them, and tells the user so.
 */
async function withUndo(action: (undoSteps: Step[], consequences: string[]) => Promise<string>, intoShared = false) {
  const undoSteps: Step[] = []
  const revert = () => batchUpdate(undoSteps).then(() => intoShared && t('drive.trash.shared_note'))
  try {
    const consequences: string[] = []
    const message = await action(undoSteps, consequences)
    notifyDone(message, revert, consequences.join(' '))
  } catch (error) {
    if (!undoSteps.length) throw error
    notifyDone(t('drive.notice.partly_done', { error: (error as Error).message }), revert)
  }
}

export const moveToTrash = (entries: Entry[]) =>
  withUndo(async (undoSteps, consequences) => {
    const affectedUsers = new Set<string>()
    let links = 0
    const steps = entries.map(e => ({ delete: e.id, if: e.cid }))
    await batchUpdate(steps, result => {
      undoSteps.unshift(...result.entries.map(e => ({ undelete: e.id })).reverse())
      links += result.links ?? 0
      for (const address of [...(result.to ?? []), ...(result.members ?? [])]) {
        affectedUsers.add(address)
      }
    })
    if (links) consequences.push(t('drive.trash.links_disabled', { count: links }))
    if (affectedUsers.size) {
      consequences.push(t('drive.trash.affects_members', { members: formatList([...affectedUsers]) }))
    }
    return t('drive.trash.moved', { name: describeEntries(entries) })
  })

export const restoreFromTrash = (entries: Entry[]) =>
  withUndo(async undoSteps => {
    const steps = entries.map(e => ({ undelete: e.id }))
    const [first] = await batchUpdate(steps, result => {
      undoSteps.unshift(...result.entries.map(e => ({ delete: e.id })).reverse())
    })
    const name =
      entries.length === 1
        ? t('drive.common.quoted', { name: `${t('drive.place.my_files')}/${first!.path}` })
        : describeEntries(entries)
    return t('drive.trash.restored', { name })
  })

/**
 * Permanently deletes the entries after confirmation. It deletes by id, so anything moved to the trash in the meantime
 * is kept.
 */
export async function purge(entries: Entry[]) {
  const title = t('drive.delete.title', { name: describeEntries(entries) })
  const confirmed = await askChoice(title, t('drive.delete.warning'), t('drive.action.delete_permanently'))
  if (!confirmed) return
  try {
    notifySticky(t('drive.delete.progress'))
    for (const { id } of entries) {
      await request('DELETE', `drive/${id}`, undefined, removesAccess())
    }
    notifyDone(t('drive.delete.done'))
  } finally {
    await Promise.all([load(), refreshShared()])
  }
}

/**
 * Returns a function that picks an unused name in the folder, such as "report (2).pdf", so that no file is overwritten
 * and no folders are merged.
 */
export async function uniqueNamer(folder: { id: string }) {
  const taken = new Set((await listFolder(folder.id)).map(e => foldName(e.name)))
  return (entry: Entry) => {
    const extension = entry.folder ? /$/ : /(?!^)(\.tar)?(\.[^.]*)?$/
    let name = entry.name
    for (let n = 2; taken.has(foldName(name)); n++) {
      name = entry.name.replace(extension, ` (${n})$&`)
    }
    taken.add(foldName(name))
    return name
  }
}

async function copyEach(
  entries: Entry[],
  destination: Entry,
  undoSteps: Step[],
  options: { move?: boolean; at?: string },
) {
  const uniqueName = await uniqueNamer(destination)
  for (const [i, entry] of entries.entries()) {
    notifySticky(t('drive.copy.progress', { number: i + 1, count: entries.length }))
    const body = { ...options, in: destination.id, name: uniqueName(entry) }
    const result = await request<BatchResult>('POST', `drive/${entry.id}/copy`, body)
    const created = result.entries[0]!
    undoSteps.push({ delete: created.id, if: created.cid })
    if (options.move) undoSteps.push({ undelete: entry.id })
  }
}

const entersSharedFolder = (entries: Entry[], destination: Entry) =>
  !!sharedFolderIdOf(destination) && entries.some(e => e.drive !== sharedFolderIdOf(destination))

export function copy(entries: Entry[], destination: Entry, at = state.at) {
  const intoShared = entersSharedFolder(entries, destination)
  return withUndo(async undoSteps => {
    await copyEach(entries, destination, undoSteps, { at: at || undefined })
    return t('drive.copy.done', { name: describeEntries(entries), folder: displayName(destination) })
  }, intoShared)
}

/**
 * Moves entries to destination. An entry that enters or leaves a shared folder is copied and its original deleted. That
 * changes who has access, so the user must confirm it.
 */
export async function move(all: Entry[], destination: Entry) {
  const entries = all.filter(e => e.parent !== destination.id && e.id !== destination.id)
  const sameDrive = entries.filter(e => e.drive === sharedFolderIdOf(destination))
  const crossDrive = entries.filter(e => e.drive !== sharedFolderIdOf(destination))
  if (!entries.length) return
  if (crossDrive.length) {
    const title = t('drive.move.confirm_title', { name: describeEntries(crossDrive), folder: displayName(destination) })
    const confirmed = await askChoice(title, t('drive.move.access_warning'), t('drive.move.confirm'))
    if (!confirmed) return
  }
  const intoShared = entersSharedFolder(entries, destination)
  await withUndo(async undoSteps => {
    const uniqueName = await uniqueNamer(destination)
    const steps = sameDrive.map(e => ({ move: e.id, in: destination.id, name: uniqueName(e) }))
    await batchUpdate(steps, result => {
      const moved = sameDrive.slice(undoSteps.length, undoSteps.length + result.entries.length)
      undoSteps.push(...moved.map(e => ({ move: e.id, in: e.parent, name: e.name })))
    })
    if (crossDrive.length) await copyEach(crossDrive, destination, undoSteps, { move: true })
    return t('drive.move.done', { name: describeEntries(entries), folder: displayName(destination) })
  }, intoShared)
}

/** The entries that were cut or copied. `at` is set if they were copied from the folder's history. */
export let clipboard: { entries: Entry[]; cut: boolean; at: string } | undefined

export function setClipboard(entries: Entry[], cut: boolean) {
  clipboard = { entries, cut, at: state.at }
  // Overwrite the system clipboard: an image left there would take precedence when the user pastes.
  navigator.clipboard?.writeText(entries.map(displayName).join('\n')).catch(() => {})
  // Once the window loses focus, the user may copy something else.
  addEventListener(
    'blur',
    () => {
      clipboard = undefined
    },
    { once: true },
  )
  notify(t('drive.notice.paste_hint', { name: describeEntries(entries) }))
}

export async function paste(destination: Entry) {
  if (!clipboard) return
  if (!clipboard.cut) return copy(clipboard.entries, destination, clipboard.at)
  await move(clipboard.entries, destination)
  clipboard = undefined
}

/** Restores the folder to its state at the given time, after confirmation. */
export async function rewind(folder: Entry, at: string) {
  const title = t('drive.history.restore.title', { name: describeEntries([folder]), date: formatDateTime(at) })
  const confirmed = await askChoice(title, t('drive.history.restore.note'), t('drive.action.restore'))
  if (!confirmed) return
  const route = `drive/${folder.id}/rewind`
  const { back: restoredCount } = await request<Rewound>('POST', route, { at }, removesAccess())
  await navigate(folderUrl(folder.id))
  notifyDone(t('drive.trash.restored', { name: t('drive.common.items', { count: restoredCount }) }))
}
