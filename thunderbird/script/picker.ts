// The compose window's popup for choosing a file from the drive. It inserts a link to the file into the message, with
// the same text that the node uses for attachments.
import { sizeText } from '../../internal/i18n/format'
import type { Entry, Listing, SearchResult } from '../../node/web/driveapp/script/types'
import { callApi, linkExpiry, savedLogin, type Login } from './api'
import { rememberUnsent } from './drafts'
import { recipientsOf } from './recipients'
import { byId, t, withErrorDisplay } from './ui'

const list = byId('list')
const search = byId<HTMLInputElement>('search')
const accounts = byId<HTMLSelectElement>('account')
let login: Login
let account: string
let latestRequest = 0

function row(name: string, detail: string, action: () => Promise<unknown>) {
  const item = document.createElement('li')
  const button = item.appendChild(document.createElement('button'))
  const small = document.createElement('small')
  small.textContent = detail
  button.append(name, small)
  button.onclick = () => withErrorDisplay(action)
  return item
}

function rowOf(entry: Entry) {
  const name = entry.path ?? entry.name
  if (entry.folder) return row(`${name}/`, '›', () => openFolder(entry.id))
  return row(name, sizeText(t, entry.size), () => insertLink(entry))
}

/** Replaces the list with the result of loadRows, unless a newer request has started in the meantime. */
async function showRows(loadRows: () => Promise<HTMLElement[]>) {
  const requestId = ++latestRequest
  const rows = await loadRows()
  const focused = list.contains(document.activeElement)
  if (requestId !== latestRequest) return
  if (rows.length) {
    list.replaceChildren(...rows)
  } else {
    const placeholder = document.createElement('li')
    placeholder.textContent = t('addon.picker.empty')
    list.replaceChildren(placeholder)
  }
  if (focused) list.querySelector('button')?.focus()
}

const openFolder = (folder: string, after = '', previousRows: HTMLElement[] = []): Promise<void> =>
  showRows(async () => {
    const query = new URLSearchParams({ after, limit: '300' })
    const { entry, entries, next } = await callApi<Listing>(login, 'GET', `drive/${folder}?${query}`)
    const rows = [...previousRows]
    if (entry.parent && !after) {
      rows.push(row(`‹ ${t('addon.picker.back')}`, entry.name, () => openFolder(entry.parent!)))
    }
    rows.push(...entries.map(rowOf))
    return next ? [...rows, row(t('addon.picker.more'), '', () => openFolder(folder, next, rows))] : rows
  })

const showSearchResults = (terms: string) =>
  showRows(async () => {
    const { entries } = await callApi<SearchResult>(login, 'GET', `search?${new URLSearchParams({ q: terms, content: '1' })}`)
    return entries.map(rowOf)
  })

async function insertLink({ id }: Entry) {
  list.inert = true
  try {
    const [tab] = await messenger.tabs.query({ active: true, currentWindow: true })
    const { subject } = await messenger.compose.getComposeDetails(tab!.id)
    const terms = { expires: linkExpiry(login) }
    const { text } = await callApi<{ text: string }>(login, 'POST', 'letters/preview', { subject, files: [id], terms })
    const to = await recipientsOf(tab!)
    const { links } = await callApi<{ links: { link: string }[] }>(login, 'POST', `files/${id}/choose`, { ...terms, to })
    await rememberUnsent(account, links[0]!.link)
    // The preview has a placeholder where the link belongs.
    const block = `\n${text.trim().replaceAll('https://…', () => links[0]!.link)}\n`
    const code =
      'getSelection().rangeCount && getSelection().collapseToEnd(); ' +
      `document.execCommand('insertText', false, ${JSON.stringify(block)})`
    await messenger.tabs.executeScript(tab!.id, { code })
    close()
  } finally {
    list.inert = false
  }
}

search.ariaLabel = t('addon.picker.search')
search.placeholder = t('addon.picker.search')

void withErrorDisplay(async () => {
  const cloudAccounts = await messenger.cloudFile.getAllAccounts()
  const saved = await Promise.all(cloudAccounts.map(({ id }) => savedLogin(id)))
  const logins = saved.filter(candidate => !!candidate)
  const loggedOut = logins.length === 0
  list.hidden = loggedOut
  search.hidden = loggedOut
  if (loggedOut) throw new Error(t('addon.error.logged_out'))
  accounts.append(...logins.map(candidate => new Option(candidate.email)))
  accounts.hidden = logins.length < 2
  const refresh = () => {
    login = logins[accounts.selectedIndex]!
    account = cloudAccounts[saved.indexOf(login)]!.id
    void withErrorDisplay(() => (search.value.trim() ? showSearchResults(search.value) : openFolder('top')))
  }
  accounts.onchange = refresh
  search.oninput = refresh
  search.dispatchEvent(new Event('input'))
})
