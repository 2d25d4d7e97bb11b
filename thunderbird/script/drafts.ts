// A link is made before its message has its final recipients. This file gives them to the node when the message is sent.
import { ApiError, callApi, savedLogin } from './api'
import { addressesOf, hasList } from './recipients'

/** The links that no sent message has yet, with the Filelink account that has made each. They outlast a restart, as drafts do. */
type Unsent = Record<string, string>

const storageKey = 'unsent links'

const loadUnsent = async () => ((await messenger.storage.local.get(storageKey))[storageKey] ?? {}) as Unsent

/** The picker and the background page both write the list. */
const changeUnsent = (change: (unsent: Unsent) => void) =>
  navigator.locks.request(storageKey, async () => {
    const unsent = await loadUnsent()
    change(unsent)
    await messenger.storage.local.set({ [storageKey]: unsent })
  })

export const rememberUnsent = (account: string, link: string) =>
  changeUnsent(unsent => {
    unsent[link] = account
  })

export const forgetUnsent = (links: string[]) =>
  changeUnsent(unsent => {
    for (const link of links) delete unsent[link]
  })

/** Editors escape a file's name in several ways, but not the part of the URL before it. */
const withoutName = (link: string) => link.slice(0, link.lastIndexOf('/'))

/** Returns the message's unsent links. A quoted link of an earlier message is not among them, so a reply hands nothing over. */
export async function addressLinks(details: ComposeDetails) {
  const text = `${details.body ?? ''} ${details.plainTextBody ?? ''}`
  const links = Object.entries(await loadUnsent()).filter(([link]) => text.includes(withoutName(link)))
  const recipients = { to: addressesOf(details), has_list: hasList(details) }
  for (const [link, account] of links) {
    const login = await savedLogin(account)
    if (!login) continue
    await callApi(login, 'PUT', `links/${encodeURIComponent(link)}/recipients`, recipients).catch(error => {
      // The link was revoked, or the node is too old. Sending it changes nothing then.
      if (!(error instanceof ApiError && [404, 405].includes(error.status))) throw error
    })
  }
  return links.map(([link]) => link)
}
