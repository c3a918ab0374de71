// What several views are made of.

import { changed, here } from './address.js'
import { Refusal, ask, repeat } from './api.js'
import { h, update } from './dom.js'
import { counted, number, sentence } from './format.js'

/** @typedef {import('./dom.js').Child} Child */
/**
 * A column: its title, its cell for a row, its classes, and the word by which the list is sorted by it.
 * @typedef {{ title: string, cell: (row: any) => Child | Child[], class?: string, sort?: string, hint?: string }} Column
 */

/** After the last key in a filter, in milliseconds. */
const TYPED = 120

/**
 * A view's heading, behind the list that it belongs to.
 * @param {string} name
 * @param {string} [list]
 */
export function title(name, list) {
  document.title = `${name} · Weir`
  const crumb = list && h('a', { class: 'crumb', href: `#/${list.toLowerCase()}` }, list)
  return h('div', { class: 'title' }, crumb, h('h1', { tabindex: -1 }, h('bdi', {}, name)))
}

/**
 * A sentence of the broker, in which commands stand between backticks. It may repeat words of the address, which anybody can have
 * written: where those have backticks, nothing is shown as a command.
 * @param {string} text
 */
export function said(text) {
  const parts = JSON.stringify(here()).includes('`') ? [sentence(text)] : sentence(text).split('`')
  return parts.map((part, place) => (place % 2 ? h('code', {}, part) : part))
}

/**
 * A topic's name for a command that is there to be copied, unless a shell or the tool would take it for more than that.
 * @param {string} name
 */
export const inCommand = (name) => (/^[\w.][\w.-]*$/.test(name) ? name : 'TOPIC')

/** @param {unknown} problem */
export const failure = (problem) =>
  h('div', { class: 'panel problem', role: 'alert' }, said(problem instanceof Error ? problem.message : String(problem)))

/**
 * Says that there is nothing, and what to do.
 * @param {string} heading
 * @param {string} advice
 * @param {string} [command]
 */
export const empty = (heading, advice, command) =>
  h('div', { class: 'panel empty' }, h('h2', {}, heading), h('p', {}, advice), command && h('pre', {}, command))

/**
 * @param {'good' | 'warn' | 'bad' | 'dim'} tone
 * @param {string} text
 */
export const state = (tone, text) => h('span', { class: `state ${tone}` }, text)

/**
 * @param {string} name
 * @param {Child} value
 */
export const fact = (name, value) => h('span', {}, `${name} `, h('b', {}, value))

/** @param {[string, Child][]} all */
export const tiles = (all) =>
  h(
    'dl',
    { class: 'tiles' },
    all.map(([name, value]) => h('div', { class: 'panel' }, h('dt', {}, name), h('dd', {}, value))),
  )

/**
 * The link that opens a row, to which the keys j and k lead.
 * @param {string} href
 * @param {string} name
 */
export const opens = (href, name) => h('a', { href, 'data-row': true, title: name }, h('bdi', {}, name))

/**
 * @param {Column[]} columns
 * @param {any[]} rows
 * @param {string} [sorted] by which word; without one the columns cannot be chosen
 */
export function table(columns, rows, sorted) {
  const head = (/** @type {Column} */ { title, sort, hint, class: classes }) => {
    const order = sorted && sort === sorted && (sort === 'name' ? 'ascending' : 'descending')
    const content = sorted && sort ? h('a', { href: changed({ sort, page: null }), id: `sort-${sort}` }, title) : title
    return h('th', { class: classes, scope: 'col', 'aria-sort': order, title: hint }, content)
  }
  const row = (/** @type {any} */ it) =>
    h(
      'tr',
      {},
      columns.map((column) => h('td', { class: column.class }, column.cell(it))),
    )
  return h('div', { class: 'panel scroll' }, h('table', {}, h('thead', {}, h('tr', {}, columns.map(head))), h('tbody', {}, rows.map(row))))
}

/**
 * How many rows a list has, and the way to its other pages.
 * @param {{ count: number, page: number, pages: number }} list
 * @param {string} what
 * @param {...Child} more
 */
export function pager({ count, page, pages }, what, ...more) {
  const step = (/** @type {string} */ text, /** @type {number} */ to) =>
    to >= 1 && to <= pages && h('a', { class: 'button', id: text.toLowerCase(), href: changed({ page: to > 1 && to }) }, text)
  const place = pages > 1 && h('span', { class: 'end' }, `Page ${number(page)} of ${number(pages)}`)
  return h('div', { class: 'note' }, h('span', {}, counted(count, what)), more, place, step('Previous', page - 1), step('Next', page + 1))
}

/**
 * The same for a list that is here as a whole, of which a page is shown.
 * @param {Column[]} columns
 * @param {any[]} rows
 * @param {string} what
 */
export function paged(columns, rows, what) {
  const size = 200
  const pages = Math.ceil(rows.length / size)
  const page = Math.max(Math.min(Number(here().words.page) || 1, pages), 1)
  return [table(columns, rows.slice((page - 1) * size, page * size)), pages > 1 && pager({ count: rows.length, page, pages }, what)]
}

/**
 * Keeps an element up to date. While the broker gives no answer the last one stays, under the reason.
 * @param {HTMLElement} element
 * @param {() => Promise<Child | Child[]>} draw
 * @param {AbortSignal} signal
 */
export function live(element, draw, signal) {
  if (!element.firstChild) element.append(h('div'), h('div', {}, h('p', { class: 'note' }, 'Loading…')))
  const [problems, content] = element.children
  const tell = (/** @type {unknown} */ problem) => {
    update(problems, problem != null && failure(problem))
    const isPassing = problem instanceof Refusal && !problem.isFinal && problem.status !== 404
    if (problem != null && !(isPassing && element.dataset.drawn)) update(content)
    if (problem == null) element.dataset.drawn = 'yes'
  }
  repeat(async () => update(content, await draw()), tell, signal)
  return element
}

/**
 * A list that the broker filters as one types. `switches` are further words of the address, each with its label.
 * @param {{ what: string, words?: import('./address.js').Words, label: string, switches?: [string, string][] }} list
 * @param {(answer: any) => Child | Child[]} draw
 * @param {AbortSignal} signal
 */
export function filtered({ what, words, label, switches = [] }, draw, signal) {
  const content = h('div')
  let asking = new AbortController()
  const load = () => {
    asking.abort()
    asking = new AbortController()
    const own = AbortSignal.any([signal, asking.signal])
    live(content, async () => draw(await ask(what, { ...here().words, ...words }, own)), own)
  }
  let typing = 0
  const change = (/** @type {import('./address.js').Words} */ words) => {
    clearTimeout(typing)
    typing = setTimeout(() => {
      if (signal.aborted) return
      history.replaceState(null, '', changed({ ...words, filter: filter.value, page: null }))
      load()
    }, TYPED)
  }
  const filter = h('input', {
    id: 'find',
    class: 'grow',
    type: 'search',
    placeholder: label,
    'aria-label': label,
    autocomplete: 'off',
    value: here().words.filter,
    input: () => change({}),
  })
  const boxes = switches.map(([word, text]) =>
    h(
      'label',
      {},
      h('input', { type: 'checkbox', checked: !!here().words[word], change: (event) => change({ [word]: event.target.checked }) }),
      text,
    ),
  )
  load()
  return [h('div', { class: 'bar' }, filter, boxes), content]
}
