// Changes which version the recipients of a link get.
import { request } from './api'
import { t } from './format'
import { notifyDone } from './notices'
import { emit } from './state'
import type { Entry } from './types'

/**
 * Gives a link the current version. A live one also follows later changes, and a pinned one no longer does. For a folder, this
 * confirms a link that a move has closed, or includes the restored files.
 */
export async function updateLink(entry: Entry, link: string, mode: 'current' | 'live' | 'pinned') {
  const headers: Record<string, string> = entry.cid ? { 'If-Match': `"${entry.cid}"` } : {}
  await request('POST', `files/${entry.id}/links/${link}/newest${mode === 'current' ? '' : `?${mode}=1`}`, undefined, { headers })
  notifyDone(mode === 'pinned' ? t('drive.access.now_pinned') : t('drive.access.updated'))
  emit('links')
}
