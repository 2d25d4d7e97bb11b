// Describes the usage of the user's links, and revokes links.
import { get, request } from './api'
import { askChoice } from './dialogs'
import { button, listItem } from './dom'
import { linkSettings } from './linksettings'
import { notifyDone, notifySticky } from './notices'
import { emit } from './state'
import type { Entry, Link, LinkUsage, Revoked } from './types'
import { formatList, formatRelativeDate, t } from './format'
import { updateLink } from './updatelink'

const recipientsText = (link: Link) => formatList(link.to) || t('drive.links.anyone')

export function usageText(usage: LinkUsage) {
  const activity = activityText(usage)
  return usage.through ? t('drive.links.through', { activity, partner: usage.through }) : activity
}

function activityText(usage: LinkUsage) {
  if (usage.attached_at) return t('drive.links.attached', { date: formatRelativeDate(usage.attached_at) })
  if (usage.downloaded_at) return t('drive.links.downloaded', { date: formatRelativeDate(usage.downloaded_at) })
  if (usage.viewed_at && !usage.opened && !usage.fetched_at) return t('drive.links.viewed', { date: formatRelativeDate(usage.viewed_at) })
  return usage.opened
    ? t('drive.links.opened', { date: formatRelativeDate(usage.opened_at) })
    : t('drive.links.fetched', { date: formatRelativeDate(usage.fetched_at) })
}

function revokeOwnLink(link: Link) {
  const files = formatList(link.files.filter(f => !f.revoked).map(f => t('drive.common.quoted', { name: f.name })))
  const warning = link.file_request
    ? t('drive.request.revoke_warning')
    : t('drive.links.revoke.warning', { recipients: recipientsText(link), files })
  return revokeLink(`links/${link.link}`, warning)
}

export async function revokeLink(route: string, warning: string) {
  if (!(await askChoice(t('drive.links.revoke.title'), warning, t('drive.links.revoke.confirm')))) return
  // Unreachable nodes may keep serving the link until they reconnect.
  const { unheard: pendingNodes } = await request<Revoked>('DELETE', route)
  if (pendingNodes) {
    notifySticky(t('drive.links.revoke.pending', { nodes: formatList(pendingNodes) }))
  } else {
    notifyDone(t('drive.links.revoke.done'))
  }
  emit('links')
}

export const ownLinkControls = (id: string) => [
  button(t('drive.link_settings.open'), () => linkSettings(id), 'pen', 'bare'),
  button(t('drive.links.revoke.button'), () => get<Link>(`links/${id}`).then(revokeOwnLink)),
]

export function usageNotes(entry: Entry, link: Link) {
  const files = link.files.filter(f => f.file === entry.id)
  const uses = files
    .flatMap(f => f.uses)
    .map(usage => (usage.who && link.to.length > 1 ? `${usage.who}: ` : '') + usageText(usage))
  return [
    ...files.flatMap(f => f.blocked ?? []).map(({ name, reason }) => t('drive.links.blocked', { name, reason })),
    !!link.upload_limit && t('drive.links.received', { count: link.uploaded_files ?? 0 }),
    ...(uses.length || link.file_request ? uses : [t('drive.links.not_opened')]),
  ]
}

const awaitsConfirmation = (entry: Entry, link: Link) =>
  link.state === 'unavailable' && link.files.some(f => f.file === entry.id && f.cause === 'moved')

function stoppedTitle(entry: Entry, link: Link) {
  if (awaitsConfirmation(entry, link)) return t('drive.links.moved')
  if (link.locked) return t('drive.links.locked')
  const isUsedUp = link.state !== 'expired' && link.files.some(f => f.file === entry.id && f.limit && (f.taken ?? 0) >= f.limit)
  return isUsedUp ? t('drive.links.used_up') : t('drive.links.stopped')
}

async function reopen(folder: Entry, link: Link) {
  const label = t('drive.links.confirm')
  const warning = t('drive.access.live_warning', { recipients: recipientsText(link) })
  if (await askChoice(label, warning, label)) await updateLink(folder, link.link, 'live')
}

/** Shows a link that gives no access now. Its owner may be able to reopen it. */
export const stoppedLinkItem = (entry: Entry, link: Link) =>
  listItem(
    stoppedTitle(entry, link),
    [
      formatList(link.to),
      t('drive.access.created', { date: formatRelativeDate(link.created) }),
      ...usageNotes(entry, link),
      awaitsConfirmation(entry, link) && button(t('drive.links.confirm'), () => reopen(entry, link), '', 'textual'),
    ],
    ...ownLinkControls(link.link),
  )
