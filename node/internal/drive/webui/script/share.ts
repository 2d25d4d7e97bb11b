// The share dialog. It shows who has access, adds members to a folder or file, and emails links.
import { accessSection } from './access'
import { confirmSideEffects } from './accesschange'
import { get, request } from './api'
import { formDialog, keepOpen, promptName } from './dialogs'
import { dropdown, element, field, setChildren, smallScreen } from './dom'
import { fileAccessLabels, fileMembersOf, setFileMembers } from './filemembers'
import { validateName } from './files'
import { linkOptionFields } from './linkoptions'
import {
  addressInput,
  knownColleagues,
  parseRecipients,
  requireExplicitSend,
  senderFields,
  sendMessage,
  suggestions,
  validateAddresses,
} from './mail'
import { accessLabels, describeAccess, isOwnAddress, membersLinksSection, membersOf } from './members'
import { folderUrl, navigate } from './navigation'
import { notifyDone } from './notices'
import { publicLinkControls } from './publiclink'
import { initialState } from './initialstate'
import { accessToEntry, emit, on, refreshShared } from './state'
import type { Access, ChatStatus, Entry, GroupNames, MembersChanged } from './types'
import { isUploading } from './upload/queue'
import { describeEntries, foldName, formatList, t } from './format'

export async function newSharedFolder() {
  let created: Entry | undefined
  await promptName(t('drive.action.new_shared_folder'), t('drive.common.create'), async name => {
    created = await request<Entry>('POST', 'shared', { name: validateName(name) })
  })
  if (!created) return
  await refreshShared()
  await navigate(folderUrl(created.id))
  await share(created)
}

const domainOf = (address: string) => address.split('@')[1]?.toLowerCase()

/**
 * Guesses whether an address has an account, which the server may not reveal. The guess only sets a
 * default that the user can change.
 */
const isLikelyColleague = (name: string) =>
  knownColleagues.has(name) || initialState.senders.some(s => domainOf(s.address) === domainOf(name))

async function currentMembers(entry: Entry) {
  if (!entry.folder) return fileMembersOf(entry)
  return entry.shared ? membersOf(entry.id) : []
}

/**
 * Opens the share dialog. Each recipient is either emailed a link or made a member with an access level
 * (the API's `may`). Adding the first member turns a private folder into a shared one.
 */
export async function share(entry: Entry) {
  const audience = accessSection(() => entry, true)
  const [{ groups }, { chats }] = await Promise.all([
    get<GroupNames>('groups'),
    get<{ chats: ChatStatus[] | null }>('chats'),
    audience.loaded,
  ])
  const canHaveMembers = entry.folder ? !entry.drive : accessToEntry(entry) === 'manage'
  const labels = entry.folder ? accessLabels : fileAccessLabels()
  const members = canHaveMembers ? await currentMembers(entry) : []
  // Each recipient either becomes a member with an access level, or is emailed a link ("link").
  const accessByName = new Map<string, string>(members.map(m => [foldName(m.address), m.may]))
  const recipientsInput = addressInput('people')
  const message = element('textarea', { name: 'message', rows: 2, placeholder: t('drive.link.optional') })
  const messageField = field(t('drive.compose.body'), message)
  const accessList = element('div')
  const summary = element('div', { class: 'outcome', role: 'status' })
  const sender = senderFields()
  const linkOptions = linkOptionFields(() => [entry])
  const links = publicLinkControls({
    entry: () => entry,
    options: linkOptions,
    chats: chats ?? [],
    existing: audience.publicLinks,
    onChange: () => updateSummary(),
  })
  const isGroup = (name: string) => canHaveMembers && groups.some(group => foldName(group) === foldName(name))
  const defaultAccess = (name: string) =>
    canHaveMembers && (isGroup(name) || (isLikelyColleague(name) && (entry.folder || !isOwnAddress(name))))
      ? 'read'
      : 'link'
  const accessOf = (name: string) => accessByName.get(foldName(name)) ?? defaultAccess(name)
  const recipients = () => parseRecipients(recipientsInput.value).filter(name => name.includes('@') || isGroup(name))
  const recipientsWith = (access: string) => recipients().filter(name => accessOf(name) === access)

  // Shows only the fields that apply to the current recipients, and describes what each of them will get.
  const updateSummary = () => {
    const linkRecipients = recipientsWith('link')
    const hasMembers = linkRecipients.length < recipients().length
    const sentences: Record<Access, (names: string) => string> = {
      read: names => t('drive.share.outcome.viewer', { members: names }),
      write: names =>
        entry.folder
          ? t('drive.share.outcome.editor', { members: names })
          : t('drive.share.outcome.file_editor', { members: names }),
      manage: names => t('drive.share.outcome.manager', { members: names }),
    }
    links.refresh(!hasMembers || linkRecipients.length > 0)
    sender.node.hidden = !linkRecipients.length || !sender.needsInput
    messageField.hidden = !linkRecipients.length
    const linkNote = linkOptions.refresh()
    const notes: string[] = []
    for (const [access, sentence] of Object.entries(sentences)) {
      const names = recipientsWith(access)
      if (names.length) notes.push(sentence(formatList(names)))
    }
    if (hasMembers && !entry.shared) notes.push(entry.folder ? t('drive.share.convert_note') : t('drive.share.file_note'))
    if (canHaveMembers && !recipients().length && !links.settings.open) notes.push(t('drive.share.intro'))
    if (linkRecipients.length) notes.push(t('drive.share.outcome.link', { recipients: formatList(linkRecipients) }))
    if (!links.settings.hidden && (!links.exists() || links.settings.open || linkRecipients.length)) {
      if (links.exists()) notes.push(t('drive.share.existing_link_unchanged'))
      notes.push(t('drive.share.new_link_note', { description: linkNote }))
    }
    summary.hidden = !notes.length
    setChildren(summary, ...notes.map(note => element('p', {}, note)))
  }
  const accessRow = (name: string) => {
    const control = dropdown(
      Object.entries(isGroup(name) ? labels : { link: t('drive.share.access.link'), ...labels }),
    )
    control.value = accessOf(name)
    control.onchange = () => {
      accessByName.set(foldName(name), control.value)
      updateSummary()
    }
    return element('label', { class: 'item' }, element('div', {}, name), control)
  }

  // Adds the members first, and then emails the link to the other recipients.
  const submit = async () => {
    validateAddresses(parseRecipients(recipientsInput.value).filter(name => !isGroup(name)))
    const to = recipientsWith('link')
    const newMembers = recipients().filter(name => !to.includes(name))
    const credentials = to.length > 0 && sender.value()
    let remaining = '' // describes any wider access that the new members still have, such as through a group
    const requested = newMembers.map(address => ({ address, may: accessOf(address) }))
    if (newMembers.length && !entry.folder) {
      remaining = describeAccess((await setFileMembers(entry, requested)).remaining ?? [])
    } else if (newMembers.length) {
      if (!entry.shared && isUploading()) throw new Error(t('drive.share.uploads_pending'))
      const actions = entry.shared ? requested.map(member => ({ id: entry.id, member })) : [{ id: entry.id, share: true }]
      if (!(await confirmSideEffects(t('drive.action.share'), actions))) return keepOpen
      // Add all members in one request, so that the folder is unchanged if any of them is rejected.
      const body = { folder: entry.id, members: requested }
      const shared = await request<Entry & MembersChanged>('POST', 'shared', body)
      entry = shared
      remaining = describeAccess(shared.remaining ?? [])
      await refreshShared()
    }
    if (credentials) {
      return sendMessage(
        { ...credentials, to, text: message.value, files: [entry.id], terms: linkOptions.value() },
        remaining,
      )
    }
    notifyDone(`${t('drive.share.done', { members: formatList(newMembers) })} ${remaining}`.trim())
    emit('links')
  }

  recipientsInput.autofocus = !smallScreen.matches // a phone's keyboard would hide who has access
  recipientsInput.required = true
  recipientsInput.placeholder = canHaveMembers ? t('drive.share.recipients_or_groups') : t('drive.share.recipients')
  if (canHaveMembers) recipientsInput.oninput = () => setChildren(accessList, ...recipients().map(accessRow))
  const { form, signal } = formDialog({
    title: t('drive.share.title', { name: describeEntries([entry]) }),
    style: 'share',
    submitLabel: t('drive.action.share'),
    extraButtons: links.footer,
    submit,
    content: [
      field(t('drive.share.with'), recipientsInput),
      suggestions(recipientsInput, canHaveMembers ? groups : []),
      accessList,
      messageField,
      links.settings,
      sender.node,
      summary,
    ],
  })
  on(['links'], links.forget, signal)
  on(['links'], () => audience.reload().then(updateSummary), signal)
  form.oninput = updateSummary
  requireExplicitSend(form)
  updateSummary()
  form.before(audience.node)
  if (entry.shared) form.after(membersLinksSection(entry.id))
}
