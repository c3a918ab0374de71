// Shows a key, a value or a header: in a line, or whole.

import { fill, h } from './dom.js'
import { bytes } from './format.js'
import { spaced, tokens } from './json.js'

/** @typedef {{ form: 'text' | 'json' | 'hex', text: string, label: string | null, bytes: number, is_cut: boolean, unwrapped?: Shown | null }} Shown */

/** Characters of which a line is made. */
const LINE = 300
/** Characters that a line shows before what was searched for, about. */
const LEAD = 24
/** More characters than this get no colours, and no marks. */
const MOST_COLOURED = 100_000
/** Bytes in a row of hex. */
const HEX_ROW = 16

/**
 * A text in which what was searched for is marked.
 * @param {string} text
 * @param {string} sought
 */
function marked(text, sought) {
  if (!sought || text.length > MOST_COLOURED) return [text]
  const parts = text.split(new RegExp(`(${sought.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')})`, 'iu'))
  return parts.map((part, place) => (place % 2 ? h('mark', {}, part) : part))
}

/**
 * @param {string} text
 * @param {boolean} hasLines
 * @param {string} sought
 */
export function json(text, hasLines, sought = '') {
  const all = spaced(text, hasLines)
  if (text.length > MOST_COLOURED) return [all.map(([space, token]) => space + token.text).join('')]
  return all.flatMap(([space, { kind, text }]) =>
    kind === 'sign' ? [space + text] : [space, h('span', { class: `json-${kind}` }, marked(text, sought))],
  )
}

/**
 * Offsets, bytes, and those of them that are letters.
 * @param {string} hex
 */
function dump(hex) {
  const rows = hex.match(new RegExp(`.{1,${2 * HEX_ROW}}`, 'g')) ?? []
  const lines = rows.map((row, place) => {
    const pairs = row.match(/../g) ?? []
    const letters = pairs.map((pair) => String.fromCharCode(parseInt(pair, 16)).replace(/[^ -~]/, '·'))
    return `${(place * HEX_ROW).toString(16).padStart(6, '0')}  ${pairs.join(' ').padEnd(3 * HEX_ROW)} ${letters.join('')}`
  })
  return lines.join('\n')
}

/**
 * Where a line begins so that what was searched for is in sight; in JSON that is between two tokens.
 * @param {Shown} shown
 * @param {string} sought
 */
function beginning({ form, text }, sought) {
  const found = sought && form !== 'hex' ? text.toLowerCase().indexOf(sought.toLowerCase()) : 0
  if (found < 3 * LEAD) return 0
  return form === 'json' ? (tokens(text).findLast((it) => it.kind === 'name' && it.at <= found)?.at ?? 0) : found - LEAD
}

/**
 * A part of it, for a row of a list.
 * @param {Shown | null} shown
 */
export function line(shown, sought = '') {
  shown = shown?.unwrapped ?? shown
  if (!shown) return h('i', { class: 'dim' }, 'null')
  if (shown.bytes === 0) return h('i', { class: 'dim' }, 'empty')
  const from = beginning(shown, sought)
  const text = shown.text.slice(from, from + LINE)
  const label = shown.label ?? (shown.form === 'hex' && 'hex')
  const content =
    shown.form === 'json' ? json(text, false, sought) : shown.form === 'hex' ? text.replace(/../g, '$& ') : marked(text, sought)
  return h(
    'span',
    {},
    label && h('span', { class: 'tag' }, label),
    from > 0 && h('span', { class: 'dim' }, '… '),
    h('bdi', { dir: 'ltr' }, content),
  )
}

/**
 * The same for a key. Its column is narrow, so the envelope is not named.
 * @param {Shown | null} key
 */
export const keyLine = (key, sought = '') => line(key?.unwrapped ? { ...key.unwrapped, label: null } : key, sought)

/**
 * All of it, under a title. An envelope is shown unwrapped, with a button for the raw form.
 * @param {string} title
 * @param {Shown | null} shown
 */
export function whole(title, shown, sought = '') {
  if (!shown?.unwrapped) return titled(title, shown, sought)
  const [element, unwrapped] = [h('div'), shown.unwrapped]
  let isRaw = false
  const draw = () => {
    const part = titled(title, isRaw ? shown : unwrapped, sought)
    fill(button, isRaw ? 'Show unwrapped' : 'Show raw')
    part.firstElementChild?.append(button)
    fill(element, part)
  }
  const toggle = () => {
    isRaw = !isRaw
    draw()
    button.focus()
  }
  const button = h('button', { class: 'link', type: 'button', click: toggle })
  draw()
  return element
}

/**
 * @param {string} title
 * @param {Shown | null} shown
 * @param {string} sought
 */
function titled(title, shown, sought) {
  const head = h('div', { class: 'note' }, h('b', {}, title))
  if (!shown) return h('div', {}, head, h('pre', { class: 'panel dim' }, 'null'))
  head.append(h('span', { class: 'tag' }, shown.label ?? shown.form), bytes(shown.bytes) + (shown.is_cut ? ' (truncated)' : ''))
  // Browsers give the clipboard only to pages of localhost or with TLS.
  if (navigator.clipboard && !shown.is_cut) {
    const copy = async () => {
      button.textContent = await navigator.clipboard.writeText(shown.text).then(
        () => 'Copied',
        () => 'Clipboard access denied',
      )
    }
    const button = h('button', { class: 'link', type: 'button', 'aria-label': `Copy ${title.toLowerCase()}`, click: copy }, 'Copy')
    head.append(button)
  }
  const content =
    shown.form === 'json' ? json(shown.text, true, sought) : shown.form === 'hex' ? dump(shown.text) : marked(shown.text, sought)
  return h('div', {}, head, h('pre', { class: `panel ${shown.form}` }, content))
}
