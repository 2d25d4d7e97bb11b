// Lists the links to a file with their usage, and revokes them.
import { get, request } from './api'
import { askChoice } from './dialogs'
import { button, element, listItem } from './dom'
import { linkSettings } from './linksettings'
import { notifyDone, notifySticky } from './notices'
import { section } from './section'
import { emit, on } from './state'
import type { Entry, Link, LinkUsage, LinksAnswer, Revoked } from './types'
import { formatList, formatRelativeDate, t } from './format'

const recipientsText = (link: Link) => formatList(link.to) || t('drive.links.anyone')

function usageText(usage: LinkUsage) {
  const activity = activityText(usage)
  return usage.through ? t('drive.links.through', { activity, partner: usage.through }) : activity
}

function activityText(usage: LinkUsage) {
  if (usage.downloaded_at) return t('drive.links.downloaded', { date: formatRelativeDate(usage.downloaded_at) })
  if (usage.viewed_at && !usage.opened && !usage.fetched_at) return t('drive.links.viewed', { date: formatRelativeDate(usage.viewed_at) })
  return usage.opened
    ? t('drive.links.opened', { date: formatRelativeDate(usage.opened_at) })
    : t('drive.links.fetched', { date: formatRelativeDate(usage.fetched_at) })
}

const settingsText = (link: Link) => [
  link.password && (link.locked ? t('drive.links.locked') : t('drive.links.has_password')),
  !!link.upload_limit && t('drive.links.received', { count: link.uploaded_files ?? 0 }),
]

function revokeOwnLink(link: Link) {
  const files = formatList(link.files.map(f => t('drive.common.quoted', { name: f.name })))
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

export function linksSection(entry: Entry, signal: AbortSignal) {
  const { node, reload } = section(t('drive.links.title'), async () => {
    const { links, more } = await get<LinksAnswer>(`files/${entry.id}/links`)
    const items = links.map(link => {
      const uses = link.files
        .filter(f => f.file === entry.id)
        .flatMap(f => f.uses)
        .map(usage => (usage.who && link.to.length > 1 ? `${usage.who}: ` : '') + usageText(usage))
      const validity = formatRelativeDate(link.created) + (link.expires ? ` – ${formatRelativeDate(link.expires)}` : '')
      return listItem(
        link.file_request ? t('drive.links.file_request') : recipientsText(link),
        [validity, ...settingsText(link), ...(uses.length || link.file_request ? uses : [t('drive.links.not_opened')])],
        button(t('drive.link_settings.open'), () => linkSettings(link.link), 'pen', 'bare'),
        button(t('drive.links.revoke.button'), () => revokeOwnLink(link)),
      )
    })
    return [...items, more && element('li', {}, element('a', { href: '/links' }, t('drive.links.show_more')))]
  })
  on(['links'], reload, signal)
  return node
}
