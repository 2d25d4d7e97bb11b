// A shared folder is a drive of its own. To share one's own folder, one is made, filled by a copy, and put in its place.
import { arrange, ask, contentsOf, find, get } from './api'
import { freeNames } from './arrange'
import { folderUrl, go } from './navigation'
import { refreshShared, select, state } from './state'
import type { Entry, Found } from './types'
import { isUploading } from './upload/queue'
import { t } from './words'

async function allBelow(folder: Entry) {
  const all = [folder]
  for (const entry of all) if (entry.folder) for (const inner of await contentsOf(entry.id)) all.push(inner)
  return all
}

/** Whether a folder has something that its copy lacks: links, older versions, or what came since. */
async function hasMore(folder: Entry, copy: Entry) {
  const given = await get<Found>('search', { shared: 1, limit: 1000 }) // what has links comes before what lies in shared folders
  if (given.more && !given.entries.at(-1)?.drive || given.entries.some(e => `${e.path}/`.startsWith(`${folder.path}/`))) return true
  const outline = async (top: Entry) => (await allBelow(top)).slice(1).map(e => [e.name, e.cid, e.version]).join('/')
  return await outline(copy) !== await outline(folder)
}

/** Shared folders of attempts that failed, by the id of the original. The next attempt goes on with them. */
const begun = new Map<string, string>()

/** The original goes into the trash, unless something would be lost by that. */
export async function makeShared(id: string) {
  const folder = await find(id)
  if (isUploading()) throw new Error(t('Wait until your uploads are finished.'))
  if (state.shared.folders.some(f => f.path?.startsWith(`${folder.path}/`))) throw new Error(t('A shared folder lies in this one. Move it out first.'))
  const made = await (begun.has(id) ? find(begun.get(id)!) : ask<Entry>('POST', 'shared', { name: folder.name }))
  begun.set(id, made.id)
  await ask('POST', `drive/${id}/copy`, { in: made.parent, name: made.name, replace: true })
  const aside = t('{0} (before sharing)', '/').replace('/', () => [...folder.name].slice(0, 55).join(''))
  const name = (await freeNames({ id: folder.parent! }))({ ...folder, name: aside })
  const [, placed] = await arrange([{ move: id, name }, { move: made.id, in: folder.parent, name: folder.name }, ...await hasMore(folder, made) ? [] : [{ delete: id }]])
  begun.delete(id)
  await refreshShared()
  if (state.selected.has(id)) select([made])
  if (state.folder?.id === id) await go(folderUrl(made.id), true)
  return placed!
}
