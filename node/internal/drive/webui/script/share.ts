// The share dialog. It adds members to a folder or file, emails links, copies a link, or posts one to a chat.
import { get, request } from './api'
import { formDialog, menu, promptName } from './dialogs'
import { button, dropdown, element, field, setChildren } from './dom'
import { fileAccessLabels, fileMembersOf, fileMembersSection, setFileMembers } from './filemembers'
import { validateName } from './files'
import { linkOptionFields } from './linkoptions'
import { copyFrom } from './linksettings'
import {
  addressInput,
  knownColleagues,
  parseRecipients,
  senderFields,
  sendMessage,
  suggestions,
  validateAddresses,
} from './mail'
import { linksSection } from './links'
import { accessLabels, describeAccess, isOwnAddress, membersLinksSection, membersOf, membersSection } from './members'
import { folderUrl, navigate } from './navigation'
import { notifyDone, notifySticky } from './notices'
import { initialState } from './initialstate'
import { accessToEntry, emit, on, refreshShared } from './state'
import type { Access, ChatStatus, Entry, GroupNames, MembersChanged, NewLinks } from './types'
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

/** Creates the buttons for links without a named recipient (copy, post to a chat) and the field that shows the link. */
function publicLinkControls(
  entry: () => Entry,
  linkOptions: ReturnType<typeof linkOptionFields>,
  chats: { name: string }[],
) {
  const linkInput = element('input', { readonly: true, hidden: true, 'aria-label': t('drive.share.link') })
  // Until the user changes an option, "Copy link" returns the same link every time.
  let hasOwnOptions = false
  const createLink = async (chat?: string) => {
    if (linkOptions.value().proof) throw new Error(t('drive.share.email_required'))
    if (!linkOptions.reportValidity()) throw new Error(t('drive.share.invalid_options'))
    const body = chat || hasOwnOptions ? { ...linkOptions.value(), share_to: chat } : { reuse: true }
    const { links } = await request<NewLinks>('POST', `files/${entry().id}/links`, body)
    emit('links')
    return links[0]
  }
  const copy = async () => {
    if (!linkInput.hidden) return copyFrom(linkInput)
    const { link, reused } = await createLink()
    linkInput.value = link
    linkInput.hidden = false
    return copyFrom(linkInput, reused ? t('drive.share.existing_link_copied') : t('drive.share.link_copied'))
  }
  linkOptions.node.addEventListener('input', () => {
    if (!linkInput.hidden) notifySticky(t('drive.share.copied_link_unchanged'))
    linkInput.hidden = true
    hasOwnOptions = true
  })
  const chatCommands = chats.map(({ name }) => ({
    label: name,
    run: () => createLink(name).then(() => notifyDone(t('drive.common.sent_to', { recipients: name }))),
  }))
  return {
    linkInput,
    /** Hides the copied link, which may have been revoked. */
    forget() {
      linkInput.hidden = true
    },
    buttons: [
      button(t('drive.share.copy_link'), copy, 'link'),
      chatCommands.length > 0 &&
        button(t('drive.share.to_chat'), anchor => menu(anchor, t('drive.share.to_chat'), chatCommands)),
    ],
  }
}

/**
 * Opens the share dialog. Each recipient is either emailed a link or made a member with an access level
 * (the API's `may`). Adding the first member turns a private folder into a shared one.
 */
export async function share(entry: Entry) {
  const [{ groups }, { chats }] = await Promise.all([
    get<GroupNames>('groups'),
    get<{ chats: ChatStatus[] | null }>('chats'),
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
  const existingShares = element('div')
  const sender = senderFields()
  const linkOptions = linkOptionFields(() => [entry])
  const links = publicLinkControls(() => entry, linkOptions, chats ?? [])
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
    linkOptions.node.hidden = hasMembers && !linkRecipients.length
    for (const control of links.buttons) {
      if (control) control.hidden = linkOptions.node.hidden
    }
    sender.node.hidden = !linkRecipients.length || !sender.needsInput
    messageField.hidden = !linkRecipients.length
    const linkNote = linkOptions.refresh()
    const notes: string[] = []
    for (const [access, sentence] of Object.entries(sentences)) {
      const names = recipientsWith(access)
      if (names.length) notes.push(sentence(formatList(names)))
    }
    if (hasMembers && !entry.shared) notes.push(entry.folder ? t('drive.share.convert_note') : t('drive.share.file_note'))
    if (canHaveMembers && !recipients().length) notes.push(t('drive.share.intro'))
    if (linkRecipients.length) notes.push(t('drive.share.outcome.link', { recipients: formatList(linkRecipients) }))
    if (!linkOptions.node.hidden) notes.push(linkNote)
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

  recipientsInput.autofocus = true
  recipientsInput.required = true
  recipientsInput.placeholder = canHaveMembers ? t('drive.share.recipients_or_groups') : t('drive.share.recipients')
  if (canHaveMembers) recipientsInput.oninput = () => setChildren(accessList, ...recipients().map(accessRow))
  const { form, signal } = formDialog({
    title: t('drive.share.title', { name: describeEntries([entry]) }),
    submitLabel: t('drive.action.share'),
    extraButtons: links.buttons,
    submit,
    content: [
      field(t('drive.share.with'), recipientsInput),
      suggestions(recipientsInput, canHaveMembers ? groups : []),
      accessList,
      messageField,
      linkOptions.node,
      sender.node,
      summary,
      links.linkInput,
    ],
  })
  on(['links'], links.forget, signal)
  form.oninput = updateSummary
  updateSummary()
  setChildren(
    existingShares,
    entry.shared && membersSection(entry.id, signal, true),
    !entry.folder && fileMembersSection(entry, signal, true),
    linksSection(entry, signal),
    entry.shared && membersLinksSection(entry.id),
  )
  form.after(existingShares)
}
