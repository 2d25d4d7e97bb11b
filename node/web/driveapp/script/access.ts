// Lists who has access to a file or folder, and through what. The node computes the answer.
import { sentVersionWarning } from './accesschange'
import { linkHolders, linkOrigin, linkTerms, namesOf, omissionNotes } from './accesstext'
import { get, sharedFolderIdOf } from './api'
import { askChoice } from './dialogs'
import { button, element, icon, listItem } from './dom'
import { fileMemberSource } from './filemembers'
import { foldName, t } from './format'
import { ownLinkControls, revokeLink, stoppedLinkItem, usageNotes } from './links'
import { accessLabels, folderMemberSource, isOwnAddress, memberControls } from './members'
import { section } from './section'
import { accessTo, accessToEntry, sharedFolder } from './state'
import { updateLink } from './updatelink'
import type { AccessLink, AccessMember, Entry, EntryAccess, Link, LinksAnswer, Member, Omission } from './types'

const noteItem = (text: string) => element('li', {}, element('small', {}, text))

function withIcon(name: string, item: HTMLElement) {
  item.prepend(icon(name))
  return item
}

async function confirmUpdate(entry: Entry, link: AccessLink, live: boolean) {
  const label = live ? t('drive.link.live') : t('drive.access.update')
  const recipients = linkHolders(link)
  const question = [
    element('p', {}, live ? t('drive.access.live_warning', { recipients }) : t('drive.access.update_warning', { recipients })),
    ...sentVersionWarning([link].filter(l => l.kind === 'mail'), new Map([[entry.id, entry]])),
  ]
  if (await askChoice(label, question, label)) await updateLink(entry, link.link, live ? 'live' : 'current')
}

async function confirmInclusion(entry: Entry, link: AccessLink, lacking: Omission[]) {
  const label = t('drive.access.include')
  const question = t('drive.access.include_warning', { names: namesOf(lacking), recipients: linkHolders(link) })
  if (await askChoice(label, [element('p', {}, question)], label)) await updateLink(entry, link.link, 'current')
}

function linkItem(entry: Entry, link: AccessLink, omitted: Omission[], usage?: Link) {
  const drive = sharedFolderIdOf(entry)
  const revoke = () => revokeLink(`shared/${drive}/links/${link.link}`, t('drive.common.irreversible'))
  const controls = link.own
    ? ownLinkControls(link.link)
    : [!!drive && accessTo(drive) === 'manage' && button(t('drive.links.revoke.button'), revoke)]
  const isOwnersChoice = !!link.own && !link.inherited && link.kind !== 'request'
  const mayUpdate = isOwnersChoice && !entry.folder && !!link.pinned
  const mayPin = isOwnersChoice && !entry.folder && !link.pinned
  const lacking = isOwnersChoice ? omitted.filter(o => o.reason === 'restored' && o.links?.includes(link.link)) : []
  const updateButton = (label: string, live: boolean) => button(label, () => confirmUpdate(entry, link, live), '', 'textual')
  const notes = [
    link.inherited && t('drive.access.through_folder_link', { folder: link.path }),
    linkTerms(link),
    [linkOrigin(link), ...(usage ? usageNotes(entry, usage) : [])].filter(Boolean).join(' · '),
    mayUpdate && link.kind === 'mail' && !!link.outdated && updateButton(t('drive.access.update'), false),
    mayUpdate && updateButton(t('drive.link.live'), true),
    mayPin && button(t('drive.access.pin'), () => updateLink(entry, link.link, 'pinned'), '', 'textual'),
    lacking.length > 0 && button(t('drive.access.include'), () => confirmInclusion(entry, link, lacking), '', 'textual'),
  ]
  const iconName = { mail: 'mail', request: 'upload' }[link.kind] ?? (link.colleagues_only ? 'link' : 'globe')
  return withIcon(iconName, listItem(linkHolders(link), notes, ...controls))
}

function memberItem(entry: Entry, member: AccessMember & Member, editable: boolean, isLast: boolean) {
  const isSelf = isOwnAddress(member.address)
  const isInherited = member.inherited || (member.through === 'folder' && !entry.shared)
  const source = entry.folder ? folderMemberSource(entry.id) : fileMemberSource(entry)
  const isManager = (entry.shared ? accessTo(entry.id) : accessToEntry(entry)) === 'manage'
  const hasControls = editable && isManager && !isSelf && !isInherited && member.through !== 'owner'
  const role = member.through === 'owner' ? t('drive.access.owner') : accessLabels[member.may]
  const notes = [
    !isSelf && member.name && member.address,
    member.group && t('drive.access.group'),
    member.pending && t('drive.members.pending'),
    member.former && t('drive.members.former'),
    !hasControls && role,
    isInherited &&
      (member.inherited
        ? t('drive.access.inherited')
        : t('drive.access.through_shared_folder', { folder: sharedFolder(entry.drive)?.name ?? '…' })),
  ]
  const item = listItem(
    isSelf ? t('drive.access.you') : member.name || member.address,
    [notes.filter(Boolean).join(' · ')],
    ...(hasControls ? memberControls(source, member, isLast) : []),
  )
  return withIcon(member.group ? 'people' : 'person', item)
}

/** Creates the section. In the share dialog, members can be edited, and it also says what a new link would omit. */
export function accessSection(currentEntry: () => Entry, inShareDialog = false) {
  let publicLinks: AccessLink[] = []
  let sharedInside: string[] = []
  let otherEditors: string[] | undefined
  let onlyInternalLinks = false
  const created = section(t('drive.access.title'), async () => {
    const entry = currentEntry()
    const [access, own] = await Promise.all([
      get<EntryAccess>(`drive/${entry.id}/access`),
      entry.may ? undefined : get<LinksAnswer>(`files/${entry.id}/links`),
    ])
    const { links, members, more_links, partial } = access
    onlyInternalLinks = !!access.only_internal_links
    const usage = new Map(own?.links.map(link => [link.link, link]))
    const stopped = [...usage.values()].filter(u => u.state !== 'open' && !links.some(l => l.link === u.link))
    const omitted = access.omitted?.filter(omission => inShareDialog || omission.links?.length) ?? []
    publicLinks = links.filter(link => link.own && link.kind === 'link' && !link.inherited && !link.to?.length)
    otherEditors = members.filter(member => member.may !== 'read' && !isOwnAddress(member.address)).map(member => foldName(member.address))
    sharedInside = omitted.filter(omission => omission.reason === 'shared').map(omission => omission.path)
    return [
      ...omissionNotes(omitted).map(text => element('li', { class: 'outcome' }, text)),
      ...links.map(link => linkItem(entry, link, omitted, usage.get(link.link))),
      !!more_links && noteItem(t('drive.access.more_links', { count: more_links })),
      ...members.map(member => memberItem(entry, member, inShareDialog, members.length === 1)),
      ...stopped.map(link => withIcon('close', stoppedLinkItem(entry, link))),
      !!access.resumable && noteItem(t('drive.access.resumable')),
      partial && noteItem(t('drive.access.partial')),
      entry.folder && noteItem(t('drive.access.contents_note')),
    ]
  })
  created.node.classList.add('access')
  if (inShareDialog) created.node.tabIndex = 0 // it scrolls
  return {
    ...created,
    publicLinks: () => publicLinks,
    sharedInside: () => sharedInside,
    onlyInternalLinks: () => onlyInternalLinks,
    othersCanEdit: () => (otherEditors ? otherEditors.length > 0 : !!currentEntry().drive),
    canEdit: (name: string) => !!otherEditors?.includes(foldName(name)),
  }
}
