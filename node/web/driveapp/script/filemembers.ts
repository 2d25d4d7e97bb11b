// The users and groups that a single file is shared with.
import { confirmSideEffects } from './accesschange'
import { get, removesAccess, request } from './api'
import { askChoice } from './dialogs'
import { describeEntries, t } from './format'
import { accessLabels, describeAccess, isOwnAddress, type MemberSource } from './members'
import { load } from './navigation'
import { initialState } from './initialstate'
import { notifyDone, notifySticky } from './notices'
import type { Entry, Member, MembersChanged } from './types'

export const fileAccessLabels = () => ({ read: accessLabels.read, write: accessLabels.write })

export const fileMembersOf = async (file: Entry) =>
  (await get<{ members: Member[] }>(`files/${file.id}/members`)).members

export const setFileMembers = (file: Entry, members: { address: string; may: string }[]) =>
  request<MembersChanged>('POST', `files/${file.id}/members`, { members }, removesAccess())

export const fileMemberSource = (file: Entry): MemberSource => ({
  labels: fileAccessLabels(),
  setAccess: (address, may) => setFileMembers(file, [{ address, may }]),
  confirm: (label, address, may) => confirmSideEffects(label, [{ id: file.id, member: { address, may } }]),
})

export async function leaveSharedFile(file: Entry) {
  const name = describeEntries([file])
  const title = t('drive.members.leave_file.title', { name })
  if (!(await askChoice(title, t('drive.members.leave_file.warning'), t('drive.action.remove_access')))) return
  const own = (await fileMembersOf(file)).find(m => isOwnAddress(m.address)) ?? initialState.senders[0]
  const { remaining } = await setFileMembers(file, [{ address: own?.address ?? '', may: 'none' }])
  await load()
  if (remaining) return notifySticky(describeAccess(remaining))
  notifyDone(t('drive.members.leave_file.done', { name }))
}
