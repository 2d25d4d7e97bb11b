// Shows why a search found an entry, and what it could not look into.
import { get } from './api'
import { element, icon, type Child } from './dom'
import { formatRelativeDate, t } from './format'
import type { Entry, FoundMessage, Searchability, SearchCoverage, SearchMatch } from './types'

function passageLine({ passage = '', marks = [] }: SearchMatch) {
  const characters = [...passage]
  const slice = (start: number, end?: number) => characters.slice(start, end).join('')
  const line = element('p', { dir: 'auto', title: passage })
  let position = 0
  for (const { start, end } of marks) {
    line.append(slice(position, start), element('mark', {}, slice(start, end)))
    position = end
  }
  line.append(slice(position))
  return line
}

function messageLine({ from, to, subject, date }: FoundMessage) {
  const describe = (label: (correspondent: string) => string) =>
    [
      from && t('drive.search.from', { name: label(from) }),
      to && t('drive.search.to', { names: to.map(label).join(', ') }),
      subject,
      formatRelativeDate(date),
    ]
      .filter(Boolean)
      .join(' · ')
  const withoutAddresses = describe(text => text.replace(/ <[^<]*>$/, ''))
  return element('p', { title: describe(text => text) }, icon('mail'), withoutAddresses)
}

export const matchLines = (match?: SearchMatch): Child[] => [
  match?.passage && passageLine(match),
  match?.message && messageLine(match.message),
]

export const coverageText = ({ contents, pending, unreadable }: SearchCoverage) =>
  [
    !contents && t('drive.search.no_contents'),
    pending && t('drive.search.pending', { count: pending }),
    unreadable && t('drive.search.unreadable', { count: unreadable }),
  ]
    .filter(Boolean)
    .join(' ')

/** Creates a note that stays hidden unless the file's text is not searchable. */
export function searchabilityNote(file: Entry) {
  const reasons: Record<string, string> = {
    pending: t('drive.search.state.pending'),
    partial: t('drive.search.state.partial'),
    no_text: t('drive.search.state.no_text'),
    encrypted: t('drive.search.state.encrypted'),
    damaged: t('drive.search.state.damaged'),
    too_large: t('drive.search.state.too_large'),
    no_converter: t('drive.search.state.no_converter'),
    unsupported: t('drive.search.state.unsupported'),
  }
  const note = element('p', { class: 'soft', hidden: true })
  get<Searchability>(`files/${file.id}/searchability`).then(
    ({ state }) => Object.assign(note, { textContent: reasons[state] ?? '', hidden: !reasons[state] }),
    () => note.remove(), // the other sections report the error
  )
  return note
}
