// Tells the user which emails lack the version that they have just saved.
import { linkHolders } from '../accesstext'
import { request } from '../api'
import { detailsDialog } from '../details'
import { button } from '../dom'
import { t } from '../format'
import { notify } from '../notices'
import type { AccessChange, Entry } from '../types'
import { updateLink } from '../updatelink'

/** One click updates a single email. With several, the user must choose, since the change may be meant for only one. */
export async function offerUpdate(saved: Entry) {
  const change = await request<AccessChange>('POST', 'access/preview', { id: saved.id, upload: true }).catch(() => {})
  const [link, ...others] = change?.mailed?.filter(l => l.own && l.outdated && l.cause) ?? []
  if (!link) return
  if (others.length) {
    const choose = button(t('drive.access.choose_email'), () => detailsDialog(saved))
    notify(t('drive.access.emails_outdated', { name: saved.name }), choose)
    return
  }
  const update = button(t('drive.access.update'), () => updateLink(saved, link.link, 'current'))
  notify(t('drive.access.email_outdated', { recipients: linkHolders(link), name: saved.name }), update)
}
