// A file's version history, with commands to preview, restore, name and delete versions.
import { confirmUpload } from './accesschange'
import { get, removesAccess, request } from './api'
import { askChoice, menu, promptName } from './dialogs'
import { button, element, listItem } from './dom'
import { download } from './files'
import { isOwnAddress } from './members'
import { notifyDone } from './notices'
import { section } from './section'
import { accessToEntry, canEdit, canReplace } from './state'
import type { Entry, FileVersions, Version } from './types'
import { openViewer } from './viewer'
import { formatDateTime, formatSize, t } from './format'

const initialLimit = 5

export function versionsSection(entry: Entry) {
  const path = `files/${entry.id}/versions`
  const editable = canReplace(entry)
  let limit = initialLimit
  return section(t('drive.versions.title'), async reload => {
    const { versions, hidden = [] } = await get<FileVersions>(path)
    const newest = versions[0]!
    // Requests are conditional on the CID, because version numbers can be reused after a rollback.
    const ifMatch = (v: Version) => ({ headers: { 'If-Match': `"${v.cid}"` } })
    const makeNewest = (v: Version, expected: Version) =>
      request('POST', `${path}/${v.version}/newest`, undefined, removesAccess(ifMatch(expected))).finally(reload)
    const restore = async (v: Version) => {
      if (!(await confirmUpload([entry], t('drive.action.restore')))) return
      await makeNewest(v, newest)
      notifyDone(t('drive.versions.restored', { version: v.version, date: formatDateTime(v.created) }), () =>
        makeNewest(newest, v),
      )
    }
    const remove = async (v: Version) => {
      const title = t('drive.versions.delete_title', { date: formatDateTime(v.created) })
      const confirmed = await askChoice(title, t('drive.common.irreversible'), t('drive.action.delete_permanently'))
      if (!confirmed) return
      await request('DELETE', `${path}/${v.version}`, undefined, removesAccess(ifMatch(v))).finally(reload)
    }
    const renderVersion = (v: Version) => {
      const versionEntry = { ...entry, version: v.version, size: v.size, changed: v.created }
      const setName = (name: string) =>
        request('PATCH', `${path}/${v.version}`, { name: name.trim() }, ifMatch(v)).then(reload)
      const restorable = editable && v.cid !== newest.cid
      const downloadCommand = {
        label: t('drive.action.download'),
        icon: 'download',
        run: () => download([versionEntry]),
      }
      const original = versions.findLast(older => older.cid === v.cid)!
      const title = `${t('drive.common.version')} ${v.version}`
      const preview = () => {
        const restoreCommand = {
          label: t('drive.action.restore'),
          icon: 'undo',
          run: (): Promise<void> => restore(v).then(() => modal.close()),
        }
        const modal = openViewer(
          versionEntry,
          () => (restorable ? [downloadCommand, restoreCommand] : [downloadCommand]),
          false,
        )
      }
      const author = isOwnAddress(v.by) ? t('drive.versions.by_you') : v.by
      const details = [title, v === newest && t('drive.versions.current'), author, formatSize(v.size)]
      const duplicateNote = original !== v && t('drive.versions.duplicate', { version: original.version })
      const openMenu = (anchor: HTMLElement) =>
        menu(anchor, title, [
          downloadCommand,
          canEdit(entry) && {
            label: t('drive.versions.set_name'),
            icon: 'pen',
            run: () => promptName(t('drive.versions.set_name'), t('drive.versions.save_name'), setName, v.name),
          },
          v !== newest &&
            accessToEntry(entry) === 'manage' && {
              label: t('drive.action.delete_permanently'),
              icon: 'trash',
              run: () => remove(v),
            },
        ])
      return listItem(
        button(formatDateTime(v.created), preview, '', 'textual'),
        [v.name, duplicateNote, details.filter(Boolean).join(' · ')],
        restorable && button(t('drive.action.restore'), () => restore(v)),
        button(t('drive.common.actions_for', { name: title }), openMenu, 'more', 'bare'),
      )
    }
    const hiddenText = t('drive.versions.hidden', { count: hidden.length })
    const removeHidden = async () => {
      if (!(await askChoice(hiddenText, t('drive.common.irreversible'), t('drive.action.delete_permanently')))) return
      try {
        for (const v of hidden) await request('DELETE', `${path}/${v.version}`, undefined, removesAccess({}))
      } finally {
        await reload()
      }
    }
    const showAll = () => {
      limit = Infinity
      return reload()
    }
    return [
      ...versions.slice(0, limit).map(renderVersion),
      versions.length > limit &&
        element('li', {}, button(t('drive.versions.show_more', { count: versions.length - limit }), showAll)),
      hidden.length > 0 &&
        listItem(
          hiddenText,
          [formatSize(hidden.reduce((total, v) => total + v.size, 0))],
          button(t('drive.action.delete_permanently'), removeHidden, 'trash', 'bare'),
        ),
    ]
  }).node
}
