// A read-only SQL query and its result. A link fills in the query, but only the user runs it.

import { here, to } from './address.js'
import { ask } from './api.js'
import { typeLabel } from './columns.js'
import { fill, h } from './dom.js'
import { counted, number } from './format.js'
import { title } from './parts.js'

/** @typedef {{ columns: { name: string, type: string }[], rows: (string | null)[][], warnings: string[], is_cut: boolean }} Result */

/** The query travels in a URL, whose length proxies and the admin listener limit. */
const MAX_ENCODED_LENGTH = 24_000
const NUMBER_TYPES = /^(smallint|integer|bigint|real|double precision|numeric)[^[]*$/

/** @param {string} topic */
export function queryButton(topic) {
  const query = `select * from "${topic.replaceAll('"', '""')}" limit 100`
  return h('a', { class: 'button minor', href: to(['sql'], { query }) }, 'Open in SQL')
}

/**
 * Errors and warnings can quote rows, so no part of them is styled as a command.
 * @param {string} message
 */
const errorPanel = (message) => h('div', { class: 'panel problem', role: 'alert' }, h('bdi', {}, message))

/**
 * @param {Result} result
 * @param {number} milliseconds
 */
function draw({ columns, rows, warnings, is_cut }, milliseconds) {
  const classes = columns.map(({ type }) => NUMBER_TYPES.test(type) && 'right')
  const heads = columns.map(({ name, type }, at) => h('th', { scope: 'col', class: classes[at] }, h('bdi', {}, name), typeLabel(type)))
  const cell = (/** @type {string | null} */ text, /** @type {number} */ at) =>
    h('td', { class: classes[at], title: text }, text === null ? h('i', { class: 'dim' }, 'NULL') : h('bdi', {}, text))
  const body = rows.map((row) => h('tr', {}, row.map(cell)))
  const took = `${counted(rows.length, 'row')} in ${number(Math.ceil(milliseconds))} ms`
  const cut = is_cut && h('span', { class: 'warn' }, 'The result has more rows. To get them all, use ', h('code', {}, 'weir sql'), '.')
  const grid = h('table', { class: 'rows result' }, h('thead', {}, h('tr', {}, heads)), h('tbody', {}, body))
  return [
    ...warnings.map((text) => h('div', { class: 'panel finding warning' }, h('b', {}, 'Warning: '), h('bdi', {}, text))),
    h('div', { class: 'note', role: 'status' }, h('span', {}, took), cut),
    h('div', { class: 'panel scroll', tabindex: 0 }, grid),
  ]
}

/** @param {AbortSignal} signal */
export function view(signal) {
  let running = new AbortController()
  const content = h('div')
  const stop = (/** @type {import('./dom.js').Child[]} */ outcome) => {
    running.abort()
    cancel.hidden = true
    fill(content, outcome)
  }
  const run = async () => {
    const query = editor.value.trim()
    const address = to(['sql'], { query })
    if (!query) return editor.focus()
    if (address.length > MAX_ENCODED_LENGTH) return stop([errorPanel('The query is too long for the console: run it with weir sql.')])
    history.replaceState(null, '', address)
    stop([h('p', { class: 'note' }, 'Running…')])
    running = new AbortController()
    cancel.hidden = false
    const [own, begun] = [AbortSignal.any([signal, running.signal]), performance.now()]
    const outcome = await ask('sql', { query }, own).then(
      (result) => draw(result, performance.now() - begun),
      (problem) => [errorPanel(problem.message)],
    )
    if (!own.aborted) stop(outcome)
  }
  const keydown = (/** @type {KeyboardEvent} */ event) => event.key === 'Enter' && (event.ctrlKey || event.metaKey) && run()
  const options = { id: 'find', rows: 6, 'aria-label': 'Query', autocapitalize: 'off', spellcheck: 'false', placeholder: 'show tables' }
  const editor = h('textarea', { ...options, class: 'mono', keydown }, here().words.query)
  const cancel = h('button', { type: 'button', hidden: true, click: () => stop([h('p', { class: 'note' }, 'Canceled.')]) }, 'Cancel')
  const hint = h('span', { class: 'dim minor' }, h('kbd', {}, 'Ctrl'), ' ', h('kbd', {}, 'Enter'), ' runs one read-only PostgreSQL query.')
  const button = h('button', { id: 'run', type: 'button', class: 'main', click: run }, 'Run')
  return [title('SQL'), editor, h('div', { class: 'bar' }, button, cancel, hint), content]
}
