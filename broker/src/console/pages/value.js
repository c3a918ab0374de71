// Shows a key, a value or a header: in a line, or whole.

import { h } from './dom.js'
import { bytes } from './format.js'
import { spaced } from './json.js'

/** @typedef {{ form: 'text' | 'json' | 'hex', text: string, label: string | null, bytes: number, is_cut: boolean }} Shown */

/** Characters of which a line is made. */
const LINE = 300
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
 * Its beginning, for a row of a list.
 * @param {Shown | null} shown
 */
export function line(shown, sought = '') {
  if (!shown) return h('i', { class: 'dim' }, 'null')
  if (shown.bytes === 0) return h('i', { class: 'dim' }, 'empty')
  const text = shown.text.slice(0, LINE)
  const label = shown.label ?? (shown.form === 'hex' && 'hex')
  const content = shown.form === 'json' ? json(text, false, sought) : shown.form === 'hex' ? text.replace(/../g, '$& ') : marked(text, sought)
  return h('span', {}, label && h('span', { class: 'tag' }, label), h('bdi', { dir: 'ltr' }, content))
}

/**
 * All of it, under a title.
 * @param {string} title
 * @param {Shown | null} shown
 */
export function whole(title, shown, sought = '') {
  const head = h('div', { class: 'note' }, h('b', {}, title))
  if (!shown) return h('div', {}, head, h('pre', { class: 'panel dim' }, 'null'))
  head.append(h('span', { class: 'tag' }, shown.label ?? shown.form), bytes(shown.bytes) + (shown.is_cut ? ', of which this is the beginning' : ''))
  // Browsers give the clipboard only to pages of localhost or with TLS.
  if (navigator.clipboard && !shown.is_cut) {
    const copy = async () => {
      button.textContent = await navigator.clipboard.writeText(shown.text).then(() => 'Copied', () => 'The browser does not allow it')
    }
    const button = h('button', { class: 'link', type: 'button', 'aria-label': `Copy ${title.toLowerCase()}`, click: copy }, 'Copy')
    head.append(button)
  }
  const content = shown.form === 'json' ? json(shown.text, true, sought) : shown.form === 'hex' ? dump(shown.text) : marked(shown.text, sought)
  return h('div', {}, head, h('pre', { class: `panel ${shown.form}` }, content))
}
