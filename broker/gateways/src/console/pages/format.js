// Numbers, sizes and times for people.

/** Stands for what is not known. */
export const UNKNOWN = '–'

const WHOLE = new Intl.NumberFormat('en')
const SHORT = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 })
const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']

/** @param {number | null | undefined} value */
export const number = (value) => (value == null ? UNKNOWN : WHOLE.format(value))

/** @param {number | null | undefined} value */
export const short = (value) => (value == null ? UNKNOWN : SHORT.format(value))

/**
 * @param {number} count
 * @param {string} what
 */
export const counted = (count, what) => `${number(count)} ${what}${count === 1 ? '' : 's'}`

/** @param {number | null | undefined} value */
export function bytes(value) {
  if (value == null) return UNKNOWN
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), UNITS.length - 1)
  const scaled = value / 1024 ** power
  return `${scaled.toFixed(power > 0 && scaled < 100 ? 1 : 0)} ${UNITS[power]}`
}

/**
 * A time where the browser is, as 2026-01-31 08:00:00.000; a producer can send any number.
 * @param {number} milliseconds
 */
export function time(milliseconds) {
  const local = new Date(milliseconds - new Date(milliseconds).getTimezoneOffset() * 60_000)
  if (milliseconds < 0) return UNKNOWN
  return Number.isNaN(local.getTime()) ? String(milliseconds) : local.toISOString().replace('T', ' ').slice(0, -1)
}

/** @param {number | null | undefined} seconds */
export function duration(seconds) {
  if (seconds == null) return UNKNOWN
  const [size, unit] = seconds < 60 ? [1, 's'] : seconds < 3600 ? [60, 'min'] : seconds < 86_400 ? [3600, 'h'] : [86_400, 'd']
  return `${(seconds / size).toFixed(size > 1 ? 1 : 0)} ${unit}`
}

/** @param {number} milliseconds */
export const clock = (milliseconds) => time(milliseconds).slice(11, 19)

/**
 * Words of the broker as a sentence.
 * @param {string} text
 */
export function sentence(text) {
  const begun = text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase())
  return /[.!?]$/.test(begun) || begun.includes('\n') ? begun : `${begun}.`
}
