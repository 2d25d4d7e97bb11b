// Who has a shared folder.
import { ask, get } from './api'
import { question } from './dialogs'
import { choice, item } from './dom'
import { tell } from './notices'
import { section } from './section'
import { start } from './start'
import { emit, on, refreshShared, rightIn } from './state'
import type { Entry, Member, Right } from './types'
import { named, t } from './words'

export const rightNames: Record<Right, string> = { read: t('may read'), write: t('may change'), manage: t('may manage') }

export const isMine = (address: string) => start.senders.some(s => s.address === address)

export const setRight = (folder: string, address: string, may: string) => ask('POST', `shared/${folder}/members`, { address, may })

export async function leave(folder: Entry) {
  if (!await question(t('Leave {0}?', named([folder])), t('The others keep it. Only who manages it can let you in again. Without members it is deleted.'), t('Leave'))) return
  await setRight(folder.id, start.senders[0]?.address ?? '', 'none')
}

function rightChoice(folder: string, member: Member) {
  const made = choice([...Object.entries(rightNames), ['none', t('Remove')]], { 'aria-label': member.address })
  const set = (may: string) => setRight(folder, member.address, may).then(refreshShared).finally(() => emit('links'))
  made.value = member.may
  made.onchange = async () => {
    await set(made.value)
    tell(t('Changed for {0}.', member.address), () => set(member.may))
  }
  return made
}

export function membersSection(folder: string, signal: AbortSignal, editable = false) {
  const { node, reload } = section(t('Members'), async () => {
    const { members } = await get<{ members: Member[] }>(`shared/${folder}/members`)
    return members.filter(m => !m.former).map(m => editable && rightIn(folder) === 'manage' && !isMine(m.address)
      ? item(m.address, [], rightChoice(folder, m))
      : item(m.address, [rightNames[m.may]]))
  })
  on(['links'], reload, signal)
  return node
}
