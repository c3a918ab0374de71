// A topic's records: pages of them, a search, a live tail. The broker reads a little for each request, and says where to go on.

import { go, here, to } from './address.js'
import { Refusal, ask, pause, repeat } from './api.js'
import { fill, h, update } from './dom.js'
import { counted, number, time } from './format.js'
import { empty, failure, inCommand } from './parts.js'
import { heads, row } from './record.js'

/** Records that are looked for at a time. */
const PAGE = 50
/** Rows that stay of a tail, and of pages. */
const MOST_ROWS = { live: 300, paged: 2000 }
/** So long a search goes on unasked, in milliseconds. */
const SEARCHES_FOR = 20_000
/** Between two looks of a tail. */
const TAIL = 500

const PLACES = { newest: 'Newest first', oldest: 'Oldest first', time: 'From a time', offset: 'From an offset' }

/** @param {string} name */
function controls(name) {
  const { search, from = 'newest', at, partition, live } = here().words
  const label = 'Search keys, values and headers'
  const sought = h('input', {
    id: 'find',
    class: 'grow wide',
    type: 'search',
    placeholder: label,
    'aria-label': label,
    autocomplete: 'off',
    value: search,
  })
  const place = h(
    'select',
    { id: 'from', 'aria-label': 'Start position' },
    Object.entries(PLACES).map(([value, text]) => h('option', { value, selected: value === from }, text)),
  )
  const since = time(from === 'time' && at ? Number(at) : Date.now() - 3_600_000)
    .slice(0, 19)
    .replace(' ', 'T')
  const moment = h('input', { id: 'time', type: 'datetime-local', step: 1, 'aria-label': 'Time', value: since })
  const offset = h('input', { id: 'offset', type: 'number', min: 0, 'aria-label': 'Offset', value: from === 'offset' ? at : 0 })
  const only = h('input', { id: 'partition', type: 'number', min: 0, placeholder: 'all', value: partition })
  const reveal = () => ([moment.hidden, offset.hidden] = [place.value !== 'time', place.value !== 'offset'])
  const apply = (/** @type {boolean} */ live) => {
    const from = !live && place.value !== 'newest' && place.value
    const at = from === 'time' ? new Date(moment.value).getTime() || 0 : from === 'offset' && (offset.value || 0)
    go(to(['topics', name], { search: sought.value, from, at, partition: only.value, live }))
  }
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault()
    apply(!!live && place.value === 'newest')
  }
  place.addEventListener('change', submit)
  reveal()
  const tail = h(
    'button',
    { id: 'live', class: 'state', type: 'button', 'aria-pressed': String(!!live), click: () => apply(!live) },
    'Live',
  )
  return h(
    'form',
    { class: 'bar', submit },
    sought,
    place,
    moment,
    offset,
    h('label', {}, 'Partition', only),
    h('button', { id: 'show', class: 'main' }, 'Show'),
    tail,
  )
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 * @param {boolean} onlySkipped whether to search for the records that a table skips
 */
export function view(name, signal, onlySkipped = false) {
  const { search = '', from, at, partition, live } = here().words
  const start = live ? {} : from === 'time' ? { time: at ?? 0 } : from === 'offset' || from === 'oldest' ? { offset: at ?? 0 } : {}
  const words = { name, search, partition, skipped: onlySkipped, ...start }
  const isSearch = !!search || onlySkipped
  const [problems, rows, nothing, status] = [h('div'), h('div'), h('div'), h('span', { role: live ? null : 'status' })]
  const list = h('div', { class: 'panel', hidden: true }, heads(), rows)
  const more = h('button', { id: 'more', type: 'button', hidden: true })
  const tell = (/** @type {unknown} */ problem) => update(problems, problem != null && failure(problem))

  /** Asks once, and says which partitions are not in the answer. */
  const read = async (/** @type {import('./address.js').Words} */ where, /** @type {AbortSignal} */ until) => {
    const page = await ask('records', { ...words, ...where }, until)
    /** @type {HTMLElement[]} */
    const made = page.records.map((/** @type {any} */ it) => row(name, it, search, signal))
    const lacks =
      page.missing.length > 0 &&
      `no leader is available for ${counted(page.missing.length, 'partition')} (${page.missing.slice(0, 10).join(', ')}), or the remote store did not respond; their records are not shown`
    return { ...page, made, lacks }
  }
  const settle = (/** @type {HTMLElement | false} */ instead) => {
    list.hidden = rows.childElementCount === 0
    update(nothing, list.hidden && instead)
  }

  const follow = () => {
    /** @type {string | undefined} */
    let above
    let skipped = 0
    const look = async () => {
      if (rows.querySelector('details[open]')) return update(status, 'Paused while a record is open')
      const page = await read({ above }, signal)
      if (above) {
        skipped += page.left
        for (const element of page.made) element.classList.add('fresh')
      }
      above = page.ends
      rows.prepend(...page.made)
      while (rows.childElementCount > MOST_ROWS.live) rows.lastChild?.remove()
      settle(
        empty(
          'Waiting for records',
          search ? `Records that contain “${search}” appear here as they are written.` : 'They appear here as they are written.',
        ),
      )
      update(status, 'Following new records', skipped > 0 && `; ${number(skipped)} skipped to keep up`)
      if (page.lacks) throw new Refusal(page.lacks, 503)
    }
    const told = (/** @type {unknown} */ problem) => {
      tell(problem)
      if (problem instanceof Refusal && problem.isFinal) update(status, 'Live tail stopped')
    }
    repeat(look, told, signal, TAIL)
  }

  /** @type {string | undefined} */
  let cursor
  let [passed, left, found] = [0, 1, 0]
  /** While a page is looked for. @type {AbortController | null} */
  let looking = null
  const progress = () => {
    const shown = rows.childElementCount < found ? ` (showing the last ${number(rows.childElementCount)})` : ''
    if (!isSearch) return counted(found, 'record') + shown + (left > 0 ? `; up to ${number(left)} more` : '')
    return `${number(found)} found in ${left > 0 ? `${number(passed)} of ${number(passed + left)}` : `all ${number(passed)}`} offsets${shown}`
  }
  const none = () => {
    if (onlySkipped) return empty('No skipped records', 'Every record in the log is a row or a tombstone.')
    if (search) return empty(`No records contain “${search}”`, 'The search is literal and case-insensitive.')
    if (from === 'time' || from === 'offset' || partition) return empty('No records here', 'Start earlier or select all partitions.')
    return empty(
      'No records',
      'The topic is empty or its records have expired. Press Live to wait for records, or write one:',
      `echo hello | weir produce ${inCommand(name)}`,
    )
  }
  const turnPage = async () => {
    looking = new AbortController()
    const [own, enough, until] = [AbortSignal.any([signal, looking.signal]), found + PAGE, Date.now() + SEARCHES_FOR]
    fill(more, 'Stop')
    more.hidden = !isSearch && !cursor
    if (!cursor) update(status, isSearch ? 'Searching…' : 'Loading…')
    while (!own.aborted && left > 0 && found < enough && Date.now() < until) {
      try {
        const page = await read({ cursor }, own)
        ;[cursor, passed, left, found] = [page.cursor, passed + page.passed, page.left, found + page.made.length]
        rows.append(...page.made)
        while (rows.childElementCount > MOST_ROWS.paged) rows.firstChild?.remove()
        tell(page.lacks || null)
        settle(left === 0 && !page.lacks && none())
        update(status, progress())
      } catch (problem) {
        if (!own.aborted) tell(problem)
        if (!(problem instanceof Refusal && problem.wait)) break
        await pause(problem.wait, own)
      }
    }
    looking = null
    if (!cursor || (found === 0 && !isSearch)) update(status)
    fill(
      more,
      !cursor ? 'Try again' : isSearch ? 'Continue search' : 'offset' in start || 'time' in start ? 'Newer records' : 'Older records',
    )
    more.hidden = left === 0
  }
  more.addEventListener('click', () => (looking ? looking.abort() : turnPage()))

  if (live) follow()
  else turnPage()
  const note = h('div', { class: 'note' }, more, status)
  return h('div', {}, !onlySkipped && controls(name), problems, live && note, list, nothing, !live && note)
}
