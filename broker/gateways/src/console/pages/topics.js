// The lists of topics and of tables.

import { here, to } from './address.js'
import { h } from './dom.js'
import { bytes, number, short } from './format.js'
import { empty, filtered, opens, pager, state, table, title } from './parts.js'

/** @typedef {import('./parts.js').Column} Column */

const tag = (/** @type {string} */ text) => h('span', { class: 'tag' }, text)

/** @type {Record<string, Column>} */
const COLUMN = {
  topic: {
    title: 'Topic',
    sort: 'name',
    cell: (it) => [
      opens(to(['topics', it.name]), it.name),
      it.is_table && tag('table'),
      it.is_tiered && tag('tiered'),
      it.is_internal && tag('internal'),
    ],
  },
  table: { title: 'Table', sort: 'name', cell: (it) => opens(to(['tables', it.name]), it.name) },
  records: {
    title: 'Records',
    sort: 'records',
    class: 'right',
    cell: (it) => number(it.records),
    hint: 'End offset minus start offset. Compacted and transactional topics hold fewer records.',
  },
  rate: {
    title: 'Records/s',
    sort: 'rate',
    class: 'right minor',
    cell: (it) => h('span', { class: !it.per_second && 'dim' }, short(it.per_second)),
    hint: 'Records written per second',
  },
  size: { title: 'Size', sort: 'size', class: 'right minor', cell: (it) => bytes(it.bytes), hint: 'Size of one replica' },
  remote: { title: 'Remote', class: 'right minor', cell: (it) => bytes(it.remote_bytes), hint: 'Size in the remote store' },
  partitions: { title: 'Partitions', sort: 'partitions', class: 'right minor', cell: (it) => number(it.partitions) },
  replicas: { title: 'Replicas', class: 'right minor', cell: (it) => it.replicas },
  state: {
    title: 'State',
    sort: 'state',
    cell: (it) => (it.impaired ? state('bad', `${number(it.impaired)} unhealthy`) : state('good', 'OK')),
  },
}
const FIGURES = [COLUMN.records, COLUMN.rate, COLUMN.size, COLUMN.remote, COLUMN.partitions, COLUMN.replicas, COLUMN.state]

const noTopics = () =>
  empty('No topics', 'No topic exists that you can access. To create one:', 'echo hello | weir produce greetings --create')
const noTables = () =>
  empty('No tables', 'A table is a compacted topic that you can query by key. To create one:', `weir kv put users ada '{"city":"London"}'`)

/**
 * Some topics, for the first page.
 * @param {any[]} rows
 */
export const few = (rows) => (rows.length ? table([COLUMN.topic, { ...COLUMN.rate, class: 'right' }, COLUMN.records], rows) : noTopics())

/**
 * @param {boolean} ofTables
 * @param {AbortSignal} signal
 */
export function list(ofTables, signal) {
  const what = ofTables ? 'table' : 'topic'
  const draw = (/** @type {any} */ answer) => {
    const { filter, sort = 'name' } = here().words
    if (answer.count === 0 && filter) return empty(`No ${what}s match “${filter}”`, 'Try a shorter filter.')
    if (answer.count === 0) return ofTables ? noTables() : noTopics()
    const hasTiered = answer.rows.some((/** @type {any} */ it) => it.is_tiered)
    return [
      table([COLUMN[what], ...FIGURES.filter((it) => hasTiered || it !== COLUMN.remote)], answer.rows, sort),
      pager(answer, what, answer.impaired > 0 && state('bad', `${number(answer.impaired)} unhealthy`)),
    ]
  }
  /** @type {[string, string][]} */
  const switches = ofTables ? [] : [['internal', 'Internal topics']]
  return [
    title(ofTables ? 'Tables' : 'Topics'),
    ...filtered({ what: 'topics', words: { tables: ofTables }, label: `Filter ${what}s`, switches }, draw, signal),
  ]
}
