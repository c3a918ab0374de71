// One table: the rows that match a condition, a row by its key, the column types, and the skipped records.

import { changed, go, here, to } from './address.js'
import { Refusal, ask } from './api.js'
import * as columns from './columns.js'
import { fill, h } from './dom.js'
import { bytes, counted, number, time } from './format.js'
import { fields } from './json.js'
import { empty, fact, failure, inCommand, said, title } from './parts.js'
import * as records from './records.js'
import { queryButton } from './sql.js'
import { json, keyLine, line, whole } from './value.js'
import * as views from './views.js'

/** @typedef {{ key: import('./value.js').Shown, value: import('./value.js').Shown, revision: string, expires: number | null }} Row */
/** @typedef {Map<string, string>} Types of the declared columns, by name */

/** Fields that get a column; a row that is opened has all. */
const MOST_COLUMNS = 24
/** Characters of a cell. */
const CELL = 120

const HINT =
  "Operators: `= != < <= > >= in`, `between`, `like`, `starts with`, `contains`, `has`, `is null`, `and`, `or`, `not`. Put strings in 'single quotes'. `items[].sku` means any element of a list"
const SKIPPED =
  'Records in the log that are not rows, newest first. One stays listed until compaction removes it, even if its key was written again'

const TABS = { '': 'Query', key: 'Row by key', columns: 'Columns', skipped: 'Skipped records' }

/** @param {string} name */
function controls(name) {
  const words = here().words
  const typed = { class: 'mono', autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' }
  const where = h('input', { id: 'find', ...typed, placeholder: "city = 'Oslo' and age >= 18", value: words.where })
  const order = h('input', { id: 'order', ...typed, placeholder: 'age desc', value: words.order })
  const run = (/** @type {boolean} */ explain) =>
    go(to(['tables', name], { where: where.value.trim(), order: order.value.trim(), explain }))
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault()
    run(!!words.explain)
  }
  const explain = h(
    'button',
    { id: 'explain', type: 'button', 'aria-pressed': String(!!words.explain), click: () => run(!words.explain) },
    'Explain',
  )
  const boxes = [h('label', { class: 'grow wide' }, 'Where', where), h('label', { class: 'grow' }, 'Order by', order)]
  return h('form', { class: 'bar', submit }, boxes, h('button', { id: 'run', class: 'main' }, 'Run'), explain)
}

/** @param {string | undefined} text of a field, as it was written */
function cell(text) {
  if (text === undefined) return h('td')
  const content = text[0] === '"' ? JSON.parse(text).slice(0, CELL) : json(text.slice(0, CELL), false)
  return h('td', {}, h('bdi', {}, content))
}

/**
 * The title of a field's column, which orders by it where a condition could name it.
 * @param {string} field
 * @param {string | undefined} type
 */
function head(field, type) {
  const { order } = here().words
  const sort = order === field ? 'ascending' : order === `${field} desc` && 'descending'
  const link = { id: `order-${field}`, href: changed({ order: order === field ? `${field} desc` : field, after: null }) }
  const label = /^[a-z_]\w*$/i.test(field) ? h('a', link, field) : h('bdi', {}, field.slice(0, CELL))
  return h('th', { scope: 'col', 'aria-sort': sort }, label, columns.typeLabel(type))
}

/** @param {Row} row */
const details = ({ key, value, revision, expires }) => [
  h('div', { class: 'note' }, h('span', {}, `Revision ${revision}`), expires != null && h('span', {}, `Expires ${time(expires)}`)),
  whole('Key', key),
  whole('Value', value),
]

/**
 * @param {Row[]} rows
 * @param {Types} types
 */
function grid(rows, types) {
  const each = rows.map(({ value }) => (value.form === 'json' && !value.is_cut && /^\s*\{/.test(value.text) ? fields(value.text) : null))
  const names = each.includes(null) ? [] : [...new Set([types, ...each].flatMap((it) => [...(it?.keys() ?? [])]))].slice(0, MOST_COLUMNS)
  const draw = (/** @type {Row} */ row, /** @type {number} */ place) => {
    const { key, value } = row
    const toggle = () => {
      const opens = button.ariaExpanded !== 'true'
      button.ariaExpanded = String(opens)
      if (!opens) return element.nextSibling?.remove()
      const all = h('div', { class: 'whole' }, details(row))
      element.after(h('tr', { class: 'detail' }, h('td', { colspan: Math.max(names.length, 1) + 1 }, all)))
    }
    const button = h('button', { class: 'link', type: 'button', 'data-row': true, 'aria-expanded': 'false', click: toggle }, keyLine(key))
    const cells = names.length ? names.map((name) => cell(each[place]?.get(name))) : h('td', {}, line(value))
    const element = h('tr', {}, h('td', {}, button), cells)
    return element
  }
  const titles = names.length ? names.map((name) => head(name, types.get(name))) : [h('th', { scope: 'col' }, 'Value')]
  const heads = [h('th', { scope: 'col' }, 'Key'), ...titles]
  return h(
    'div',
    { class: 'panel scroll' },
    h('table', { class: 'rows' }, h('thead', {}, h('tr', {}, heads)), h('tbody', {}, rows.map(draw))),
  )
}

/**
 * @param {string} name
 * @param {Promise<Types>} types
 * @param {AbortSignal} signal
 */
async function result(name, types, signal) {
  const { where, order, after, scan } = here().words
  const begun = performance.now()
  const { rows, next } = await ask('rows', { name, where, order, after, scan }, signal)
  const took = `${counted(rows.length, 'row')} in ${number(Math.ceil(performance.now() - begun))} ms`
  if (rows.length === 0 && !after) {
    return where
      ? empty('No matching rows', "Strings must match exactly, and 18 is not the same as '18'.")
      : empty('No rows', 'To write one:', `weir kv put ${inCommand(name)} ada '{"city":"London"}'`)
  }
  const total = h('span', { role: 'status' })
  const count = async () => {
    fill(total, 'Counting…')
    fill(
      total,
      await ask('rows', { name, where, scan, count: true }, signal).then(
        ({ count }) => `${number(count)} total`,
        (problem) => said(problem.message),
      ),
    )
  }
  const step = (/** @type {string} */ text, /** @type {string | null} */ after) =>
    h('a', { class: 'button', id: text.toLowerCase(), href: changed({ after }) }, text)
  const counter = (next || after) && h('button', { class: 'link', type: 'button', click: count }, 'Count all')
  return [
    grid(rows, await types),
    h(
      'div',
      { class: 'note' },
      h('span', {}, took),
      counter,
      total,
      h('span', { class: 'end' }),
      after && step('First', null),
      next && step('Next', next),
    ),
  ]
}

/** @param {unknown} problem */
function refused(problem) {
  const needsScan = problem instanceof Refusal && problem.status === 400 && /\bscan\b/.test(problem.message) && !here().words.scan
  return [failure(problem), needsScan && h('a', { class: 'button', href: changed({ scan: true }) }, 'Run a full scan')]
}

/**
 * @param {string} name
 * @param {Promise<Types>} types
 * @param {AbortSignal} signal
 */
function query(name, types, signal) {
  const { where, order, scan, explain } = here().words
  const [plan, content] = [h('div'), h('div', {}, h('p', { class: 'note' }, 'Loading…'))]
  if (explain)
    ask('rows', { name, where, order, scan, explain }, signal).then(
      (it) => fill(plan, h('pre', { class: 'panel plan' }, it.explain)),
      () => {},
    )
  result(name, types, signal)
    .catch(refused)
    .then((it) => fill(content, it))
  return [controls(name), h('p', { class: 'note minor' }, h('span', {}, said(HINT))), plan, content]
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
function lookup(name, signal) {
  const { key } = here().words
  const input = h('input', { id: 'find', class: 'mono', autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', value: key })
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault()
    go(to(['tables', name, 'key'], { key: input.value }))
  }
  const content = h(
    'div',
    {},
    h('p', { class: 'note' }, key ? 'Loading…' : 'Enter the whole key. Join the parts of a composite key with /.'),
  )
  const draw = (/** @type {{ rows: Row[] }} */ { rows: [row] }) =>
    row
      ? h('div', { class: 'whole panel' }, details(row))
      : empty(`No row has the key “${key}”`, 'Keys must match exactly, including case and spaces.')
  if (key)
    ask('rows', { name, key }, signal)
      .then(draw, failure)
      .then((it) => fill(content, it))
  const button = h('button', { id: 'run', class: 'main' }, 'Look up')
  return [h('form', { class: 'bar', submit }, h('label', { class: 'grow' }, 'Key', input), button), content]
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
export function view(name, signal) {
  const [, , tab = ''] = here().path
  const [heading, summary] = [title(name, 'Tables'), h('div', { class: 'facts' })]
  heading.append(queryButton(name), h('a', { class: 'button', href: to(['topics', name]) }, 'View topic records'))
  const describe = (/** @type {any} */ { rows, invalid, bytes: size, indexes }) =>
    fill(
      summary,
      fact('Rows', number(rows)),
      invalid > 0 && fact('Skipped records', number(invalid)),
      fact('Size', bytes(size)),
      fact('Indexes', indexes.join(', ') || 'none'),
    )
  // What goes wrong with these goes wrong with the rows, too, and is told there.
  ask('rows', { name, stats: true }, signal).then(describe, () => {})
  const types = ask('columns', { name }, signal).then(
    (table) => {
      if (table.is_view) summary.after(views.summary(name, signal))
      return new Map(table.columns.map((/** @type {any} */ it) => [it.name, it.type]))
    },
    () => new Map(),
  )
  const tabs = Object.entries(TABS).map(([own, text]) =>
    h('a', { id: `tab-${own}`, href: to(own ? ['tables', name, own] : ['tables', name]), 'aria-current': own === tab && 'page' }, text),
  )
  const content = () => {
    if (tab === 'key') return lookup(name, signal)
    if (tab === 'columns') return [columns.view(name, signal)]
    if (tab === 'skipped') return [h('p', { class: 'note' }, said(SKIPPED)), records.view(name, signal, true)]
    return query(name, types, signal)
  }
  return [heading, summary, h('nav', { class: 'tabs', 'aria-label': 'Table views' }, tabs), ...content()]
}
