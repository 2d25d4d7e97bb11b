// Formats catalogue messages for the web app and the Thunderbird add-on. doc.go describes the message syntax.
import type english from './locales/en.json'

/** The message keys with the given prefix, such as 'drive'. */
export type Key<Prefix extends string> = Extract<keyof typeof english, `${Prefix}.${string}`>

/** A single string, or one string for each plural form. */
export type Message = string | { other: string; [form: string]: string }

/** Placeholder values by name. `count` also selects the plural form. */
export type Values = Record<string, string | number>

const pluralRules: Record<string, Intl.PluralRules> = {}

function select(message: Message, language: string, count: unknown) {
  if (typeof message === 'string') return message
  if (typeof count !== 'number') return message.other
  pluralRules[language] ??= new Intl.PluralRules(language)
  const rules = pluralRules[language]
  return message[`=${count}`] ?? message[rules.select(count)] ?? message.other
}

/** Returns the message as plain text, with each placeholder replaced by show(value). */
export function format(message: Message, language: string, values: Values, show: (value: string | number) => string) {
  return select(message, language, values.count).replace(/\{(\w+)\}/g, (placeholder, name) => {
    const value = values[name]
    return value === undefined ? placeholder : show(value)
  })
}

// The following functions must give the same results as their counterparts in format.go.

/** Looks up and formats one of the messages that define how sizes and dates are written. */
type Translate = (key: Key<'format'>, values?: Values) => string

/** Formats a size in decimal units, such as "4.2 MB" or "42 MB". */
export function sizeText(t: Translate, bytes: number) {
  let value = Math.round(bytes)
  if (value < 1000) return `${value} ${t('format.byte_unit', { count: value })}`
  let unit = ''
  for (unit of t('format.size_units').split(' ')) {
    value /= 1000
    if (value < 999.5) break
  }
  const number = value < 9.95 ? (Math.round(value * 10) / 10).toFixed(1) : String(Math.round(value))
  return `${number.replace('.', t('format.decimal_separator'))} ${unit}`
}

const twoDigits = (value: number) => String(value).padStart(2, '0')

/** Formats a date in the local time zone, such as "1 Apr 2026". */
export function dateText(t: Translate, at: Date) {
  const month = t(`format.month.${twoDigits(at.getMonth() + 1)}` as Key<'format'>)
  return t('format.date', { year: String(at.getFullYear()), month, day: String(at.getDate()) })
}

/** Formats a time of day in the local time zone, such as "09:30". */
export const timeText = (at: Date) => `${twoDigits(at.getHours())}:${twoDigits(at.getMinutes())}`

export const dateTimeText = (t: Translate, at: Date) =>
  t('format.date_time', { date: dateText(t, at), time: timeText(at) })
