// The Filelink provider: handles Thunderbird's cloudFile events.
import { logOut, requireLogin, savedLogin } from './api'
import { addressLinks, forgetUnsent, rememberUnsent } from './drafts'
import { recipientsOf } from './recipients'
import { copy, revokeLink, upload, type StoredFile } from './upload'
import { t } from './ui'

const { cloudFile } = messenger

/** Both maps are keyed by keyOf, which combines the account id and Thunderbird's id for the attachment. */
const running = new Map<string, AbortController>()
const stored = new Map<string, StoredFile>()

const keyOf = (account: CloudAccount, file: number) => `${account.id} ${file}`

async function respond(account: CloudAccount, id: number, action: () => Promise<StoredFile>): Promise<CloudResponse> {
  const key = keyOf(account, id)
  try {
    const file = await action()
    stored.set(key, file)
    await rememberUnsent(account.id, file.link)
    const response: CloudResponse = { url: file.link }
    if (file.expiry) response.templateInfo = { download_expiry_date: { timestamp: file.expiry.getTime() } }
    return response
  } catch (error) {
    return running.get(key)?.signal.aborted ? { aborted: true } : { error: (error as Error).message }
  } finally {
    running.delete(key)
  }
}

cloudFile.onFileUpload.addListener((account, { id, name, data }, tab) => {
  const controller = new AbortController()
  running.set(keyOf(account, id), controller)
  return respond(account, id, async () => {
    const login = await requireLogin(account.id)
    return upload(login, name, data, await recipientsOf(tab), controller.signal)
  })
})

cloudFile.onFileUploadAbort.addListener((account, id) => running.get(keyOf(account, id))?.abort())

// Thunderbird fires the rename and delete events only if no message with the link has been sent or saved.
cloudFile.onFileRename.addListener((account, id, name, tab) =>
  respond(account, id, async () => {
    const login = await requireLogin(account.id)
    const old = stored.get(keyOf(account, id))
    if (!old) throw new Error(t('addon.error.file_changed'))
    const renamed = await copy(login, old, name, await recipientsOf(tab))
    // A failure is harmless, because the old link was never sent.
    await revokeLink(login, old).catch(() => {})
    await forgetUnsent([old.link])
    return renamed
  }),
)

cloudFile.onFileDeleted.addListener(async (account, id) => {
  const old = stored.get(keyOf(account, id))
  stored.delete(keyOf(account, id))
  if (!old) return
  await forgetUnsent([old.link])
  await revokeLink(await requireLogin(account.id), old)
})

/** The links of the messages that are being sent, by their tab. */
const leaving = new Map<number, string[]>()

messenger.compose.onBeforeSend.addListener(async (tab, details) => {
  try {
    leaving.set(tab.id, await addressLinks(details))
    return {}
  } catch (error) {
    const message = (error as Error).message
    await messenger.notifications.create({ type: 'basic', title: t('addon.error.not_sent'), message })
    return { cancel: true }
  }
})

messenger.compose.onAfterSend.addListener(async (tab, { error }) => {
  if (!error) await forgetUnsent(leaving.get(tab.id) ?? [])
  leaving.delete(tab.id)
})

cloudFile.onAccountDeleted.addListener(logOut)

// Thunderbird does not remember across restarts which accounts are configured.
void cloudFile.getAllAccounts().then(accounts => {
  accounts.forEach(async ({ id }) => {
    const login = await savedLogin(id)
    await cloudFile.updateAccount(id, { configured: !!login })
  })
})
