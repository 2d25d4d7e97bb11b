// The recipients of the message that is being written. The node needs them to restrict links in mail between colleagues.

const entriesOf = ({ to, cc, bcc }: ComposeDetails) =>
  [...to, ...cc, ...bcc].map(entry => entry.match(/<([^<>]*)>\s*$/)?.[1] ?? entry.trim())

const isAddress = (entry: string) => /^[^\s@]+@[^\s@]+$/.test(entry)

/** Returns the addresses in To, Cc and Bcc. */
export const addressesOf = (details: ComposeDetails) => [...new Set(entriesOf(details))].filter(isAddress)

/** Reports whether the recipients include a list from an address book. */
export const hasList = (details: ComposeDetails) => !entriesOf(details).every(isAddress)

export const recipientsOf = async (tab: Tab) => addressesOf(await messenger.compose.getComposeDetails(tab.id))

/** Proxies commonly limit a URL to 8 KB. */
const maxAddressesInUrl = 150

/** Shortens a list that is too long for a URL to one address of each domain, which still shows any outsiders. */
export function fitForUrl(addresses: string[]) {
  if (addresses.length <= maxAddressesInUrl) return addresses
  const byDomain = new Map(addresses.map(address => [address.split('@')[1], address]))
  return [...byDomain.values()].slice(0, maxAddressesInUrl)
}
