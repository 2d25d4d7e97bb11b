// Members of shared folders and their access levels.
import { confirmSideEffects, withSideEffects } from './accesschange'
import { batchUpdate, get, hasStatus, removesAccess, request } from './api'
import { uniqueNamer } from './operations'
import { askChoice } from './dialogs'
import { button, dropdown, listItem } from './dom'
import { revokeLink } from './links'
import { notifyDone, notifySticky } from './notices'
import { section } from './section'
import { initialState } from './initialstate'
import { accessTo, emit, listedSharedFolders, refreshShared, sharedFolder } from './state'
import type { Access, BatchResult, Entry, FolderLinks, Member, MembersChanged, RemainingAccess } from './types'
import { describeEntries, formatList, formatRelativeDate, t } from './format'

export const accessLabels: Record<Access, string> = {
  read: t('drive.share.access.viewer'),
  write: t('drive.share.access.editor'),
  manage: t('drive.share.access.manager'),
}

export const isOwnAddress = (address: string) => initialState.senders.some(s => s.address === address)

/**
 * Sets a member's access level; "none" removes the member. Returns any higher access that the member retains, for
 * example through a group.
 */
const setAccess = (folder: string, address: string, access: string) =>
  request<MembersChanged>('POST', `shared/${folder}/members`, { address, may: access }, removesAccess())

const roleNames: Record<Access, string> = {
  read: t('drive.members.role.viewer'),
  write: t('drive.members.role.editor'),
  manage: t('drive.members.role.manager'),
}

export const describeAccess = (remaining: RemainingAccess[]) =>
  remaining
    .map(({ address, may: access, group, inherited }) => {
      if (inherited) return t('drive.members.remaining.inherited', { member: address, role: roleNames[access] })
      if (!group) return t('drive.members.remaining.direct', { member: address, role: roleNames[access] })
      return address.includes('@')
        ? t('drive.members.remaining.group', { member: address, group, role: roleNames[access] })
        : t('drive.members.remaining.group_members', { member: address, group, role: roleNames[access] })
    })
    .join(' ')

export const membersOf = async (folder: string) =>
  (await get<{ members: Member[] }>(`shared/${folder}/members`)).members.filter(m => !m.former)

/** Returns the addresses of the other members of the user's first eight shared folders. */
export async function colleagues() {
  const lists = await Promise.all(listedSharedFolders().slice(0, 8).map(folder => membersOf(folder.id).catch(() => [])))
  return lists
    .flat()
    .map(m => m.address)
    .filter(address => address.includes('@') && !isOwnAddress(address))
}

export async function leaveSharedFolder(folder: Entry) {
  const isNested = sharedFolder(folder.id)?.nested // it is kept without members
  const isLastMember = !isNested && (await membersOf(folder.id)).every(m => isOwnAddress(m.address))
  const othersKeepIt = isNested ? t('drive.members.leave.nested_warning') : t('drive.members.leave.warning')
  const keepCopyLabel = t('drive.members.leave.keep_copy')
  const title = t('drive.members.leave.title', { name: describeEntries([folder]) })
  const address = initialState.senders[0]?.address ?? ''
  const warning = await withSideEffects(
    isLastMember ? t('drive.members.leave.last_member_warning') : othersKeepIt,
    [{ id: folder.id, member: { address, may: 'none' } }],
  )
  const choice = await (isLastMember
    ? askChoice(title, warning, t('drive.members.delete_folder'), keepCopyLabel)
    : askChoice(title, warning, keepCopyLabel, t('drive.action.leave')))
  if (!choice) return
  let copy: BatchResult | undefined
  if (choice === keepCopyLabel) {
    // The copy must be made while the user still has access. It takes over the folder's name at the end.
    const uniqueName = await uniqueNamer({ id: folder.parent! })
    const body = { in: folder.parent, name: uniqueName(folder) }
    if (!(await confirmSideEffects(keepCopyLabel, [{ id: folder.id, copy: body }]))) return
    copy = await request<BatchResult>('POST', `drive/${folder.id}/copy`, body)
  }
  const { remaining = [] } = await setAccess(folder.id, address, 'none').catch(async error => {
    // The user cannot leave, for example because their access comes from a group.
    if (copy && hasStatus(error, 403, 409)) await batchUpdate([{ delete: copy.entries[0]!.id }])
    throw error
  })
  if (remaining.length) {
    if (copy) await batchUpdate([{ delete: copy.entries[0]!.id }])
    emit('links') // reloads the member list
    return notifySticky(describeAccess(remaining))
  }
  if (copy) await batchUpdate([{ move: copy.entries[0]!.id, name: folder.name }])
  notifyDone(t('drive.members.leave.done', { name: describeEntries([folder]) }))
}

/** Lists the links that other members created. Links stay valid after their sender leaves. */
export function membersLinksSection(folder: string) {
  return section(t('drive.members.links'), async reload => {
    const { links } = await get<FolderLinks>(`shared/${folder}/links`)
    const othersLinks = links.filter(link => !isOwnAddress(link.sender))
    return othersLinks.map(({ link, sender, created, path, file_request }) => {
      const revoke = () => revokeLink(`shared/${folder}/links/${link}`, t('drive.common.irreversible')).then(reload)
      return listItem(
        path || t('drive.common.folder'),
        [`${sender} · ${formatRelativeDate(created)}`, file_request && t('drive.links.file_request')],
        accessTo(folder) === 'manage' && button(t('drive.links.revoke.button'), revoke),
      )
    })
  }).node
}

/** The members of a shared folder or of a single file. */
export interface MemberSource {
  labels: Record<string, string>
  setAccess: (address: string, access: string) => Promise<MembersChanged>
  /** Called before a change, which is cancelled unless the result is truthy. */
  confirm: (label: string, address: string, access: string, isLastMember: boolean) => Promise<unknown>
}

export function memberControls(source: MemberSource, member: Member, isLastMember: boolean) {
  const accessDropdown = dropdown(Object.entries(source.labels), { 'aria-label': member.address })
  const removeLabel = t('drive.common.remove', { name: member.address })
  const changeAccess = async (access: string) => {
    try {
      const { remaining = [], remaining_files } = await source.setAccess(member.address, access)
      await refreshShared()
      const files = remaining_files ? t('drive.members.remaining.files', { files: formatList(remaining_files) }) : ''
      return `${describeAccess(remaining)} ${files}`.trim()
    } finally {
      emit('links')
    }
  }
  const confirm = (label: string, access: string) => source.confirm(label, member.address, access, isLastMember)
  accessDropdown.value = member.may
  accessDropdown.disabled = !!member.former
  accessDropdown.onchange = async () => {
    const access = accessDropdown.value
    accessDropdown.value = member.may
    if (!(await confirm(t('drive.link_settings.save'), access))) return
    accessDropdown.value = access
    const remaining = await changeAccess(access)
    notifyDone(t('drive.members.changed', { member: member.address }), () => changeAccess(member.may), remaining)
  }
  const remove = async () => {
    if (!(await confirm(t('drive.access.remove'), 'none'))) return
    const remaining = await changeAccess('none')
    const removed = t('drive.members.removed', { member: member.address })
    notifyDone(`${removed} ${remaining}`.trim(), member.former ? undefined : () => changeAccess(member.may))
  }
  return [accessDropdown, button(removeLabel, remove, 'close', 'bare')]
}

export const folderMemberSource = (folder: string): MemberSource => ({
  labels: accessLabels,
  setAccess: (address, access) => setAccess(folder, address, access),
  async confirm(label, address, may, isLastMember) {
    const actions = [{ id: folder, member: { address, may } }]
    if (may !== 'none' || !isLastMember || sharedFolder(folder)?.nested) return confirmSideEffects(label, actions)
    const warning = await withSideEffects(t('drive.members.last_member_warning'), actions)
    return askChoice(t('drive.common.remove', { name: address }), warning, t('drive.members.delete_folder'))
  },
})
