// The wording that the list of who has access shares with the question before a change.
import { formatDateTime, formatList, formatRelativeDate, t } from './format'
import type { AccessLink, Omission } from './types'

export function linkHolders(link: AccessLink) {
  if (link.kind === 'request') return t('drive.links.file_request')
  if (link.to?.length) return formatList(link.to)
  return link.kind === 'mail' || link.proof ? t('drive.access.recipients') : t('drive.links.anyone')
}

export function linkOrigin(link: AccessLink) {
  const date = formatRelativeDate(link.created)
  const origin = link.kind === 'mail' ? t('drive.access.sent', { date }) : t('drive.access.created', { date })
  return link.own ? origin : `${t('drive.list.access.owner', { name: link.sender })} · ${origin}`
}

export function linkTerms(link: AccessLink) {
  const followsFile = link.kind === 'mail' && !link.pinned
  // Without verification, the recipients that linkHolders names are not the only ones with access.
  const namesRecipients = link.kind === 'mail' || !!link.to?.length
  const pinnedText = link.older_version ? t('drive.access.was_updated') : t('drive.access.pinned')
  return [
    namesRecipients && !link.proof && t('drive.links.anyone'),
    link.title && t('drive.common.quoted', { name: link.title }),
    link.kind === 'request' && t('drive.access.upload_only'),
    link.allow_upload && t('drive.access.can_add'),
    link.password && t('drive.links.has_password'),
    link.proof && t('drive.access.verified'),
    link.internal && t('drive.access.internal'),
    link.page_note && t('drive.access.page_note'),
    link.expires ? t('drive.access.expires', { date: formatDateTime(link.expires) }) : t('drive.access.no_expiry'),
    link.downloads && t('drive.access.download_limit', { count: link.downloads }),
    link.pinned && (link.outdated ? t('drive.access.outdated') : pinnedText),
    followsFile && t('drive.access.follows'),
    link.older_version && t('drive.access.older_version', { version: link.older_version }),
    link.partners && t('drive.access.partners', { partners: formatList(link.partners) }),
  ]
    .filter(Boolean)
    .join(' · ')
}

const maxNamed = 10

export function namesOf(omitted: Omission[]) {
  const names = [...new Set(omitted.map(o => t('drive.common.quoted', { name: o.path })))]
  const more = names.length - maxNamed
  return formatList(more > 1 ? [...names.slice(0, maxNamed), t('drive.access.more_items', { count: more })] : names)
}

/** Returns a sentence for each kind of content that folder links leave out. */
export function omissionNotes(omitted: Omission[]) {
  const foldersFor = (reason: string) => namesOf(omitted.filter(o => o.reason === reason))
  const shared = foldersFor('shared')
  const received = foldersFor('received')
  const restored = foldersFor('restored')
  return [
    shared && t('drive.access.omits_shared', { folders: shared }),
    received && t('drive.access.omits_received', { folders: received }),
    restored && t('drive.access.omits_restored', { names: restored }),
  ].filter(Boolean)
}
