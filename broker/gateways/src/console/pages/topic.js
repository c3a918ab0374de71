// One topic: its records, columns, partitions, readers and settings.

import { here, to } from './address.js'
import { ask, repeat } from './api.js'
import * as columns from './columns.js'
import { h, update } from './dom.js'
import { UNKNOWN, bytes, duration, number } from './format.js'
import * as groups from './groups.js'
import { fact, live, paged, state, table, title } from './parts.js'
import * as record from './record.js'
import * as records from './records.js'
import { queryButton } from './sql.js'

const TABS = ['Records', 'Columns', 'Partitions', 'Groups', 'Settings']

/** @type {import('./parts.js').Column[]} */
const SETTINGS = [
  { title: 'Setting', cell: (it) => [h('span', { class: 'mono' }, it.name), it.is_set && h('span', { class: 'tag' }, 'set')] },
  { title: 'Value', cell: (it) => h('bdi', { class: 'mono', title: it.value }, it.value ?? UNKNOWN) },
  { title: 'Description', class: 'wrap minor dim', cell: (it) => it.about },
]

/** @type {import('./parts.js').Column[]} */
const TIERS = [
  {
    title: 'Local start',
    class: 'right minor',
    cell: (it) => number(it.tiers?.local_start_offset),
    hint: "First offset on the leader's disk",
  },
  { title: 'Remote end', class: 'right minor', cell: (it) => number(it.tiers?.remote_end_offset), hint: 'Offsets below it are uploaded' },
  { title: 'Remote size', class: 'right minor', cell: (it) => bytes(it.tiers?.remote_bytes) },
  {
    title: 'Upload lag',
    class: 'right minor',
    cell: ({ tiers }) => (tiers ? `${bytes(tiers.upload_lag_bytes)}, ${duration(tiers.upload_lag_seconds)}` : UNKNOWN),
  },
]

/** @param {any} partition */
function standing({ trouble, remote_error, leader, in_sync, replicas }) {
  if (trouble || leader == null) return state('bad', trouble ?? 'No leader')
  if (remote_error) return h('span', { title: remote_error }, state('warn', 'Remote storage fails'))
  return in_sync.length < replicas.length ? state('warn', `${in_sync.length} of ${replicas.length} in sync`) : state('good', 'OK')
}

/**
 * @param {string} name
 * @param {{ partitions: any[], is_tiered: boolean }} topic
 */
function partitions(name, { partitions: all, is_tiered }) {
  /** @type {import('./parts.js').Column[]} */
  const columns = [
    {
      title: 'Partition',
      cell: (it) => h('a', { href: to(['topics', name], { partition: it.partition }), 'data-row': true }, it.partition),
    },
    { title: 'Leader', cell: (it) => it.leader ?? UNKNOWN },
    { title: 'Replicas', class: 'minor', cell: (it) => it.replicas.join(', ') },
    { title: 'In sync', class: 'minor', cell: (it) => it.in_sync.join(', ') },
    { title: 'Start offset', class: 'right minor', cell: (it) => number(it.begin) },
    { title: 'End offset', class: 'right', cell: (it) => number(it.end) },
    { title: is_tiered ? 'Local size' : 'Size', class: 'right minor', cell: (it) => bytes(it.bytes) },
    ...(is_tiered ? TIERS : []),
    { title: 'State', cell: standing },
  ]
  return paged(columns, all, 'partition')
}

/** @param {{ partitions: any[], is_tiered: boolean }} topic */
function facts({ partitions: all, is_tiered }) {
  const sum = (/** @type {(it: any) => number | null} */ of) =>
    all.some((it) => of(it) == null) ? null : all.reduce((sum, it) => sum + of(it), 0)
  const size = sum((it) => it.bytes)
  return [
    fact('Records', number(sum((it) => (it.end == null || it.begin == null ? null : it.end - it.begin)))),
    size != null && fact(is_tiered ? 'Local size' : 'Size', bytes(size)),
    is_tiered && fact('Remote size', bytes(sum((it) => it.tiers?.remote_bytes))),
    fact('Partitions', number(all.length)),
    fact('Replicas', all[0].replicas.length),
  ]
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
export function view(name, signal) {
  const [, , tab = 'records', partition, offset] = here().path
  const [head, summary] = [title(name, 'Topics'), h('div', { class: 'facts' })]
  head.append(queryButton(name))
  const asTable = head.appendChild(h('a', { class: 'button', href: to(['tables', name]), hidden: true }, 'Query as a table'))
  const describe = async () => {
    const topic = await ask('topic', { name }, signal)
    asTable.hidden = !topic.is_table
    update(summary, facts(topic))
    return topic
  }
  const settings = async () => {
    const { settings } = await ask('topic', { name, settings: true }, signal)
    return table(
      SETTINGS,
      settings.sort((/** @type {any} */ a, /** @type {any} */ b) => b.is_set - a.is_set),
    )
  }
  const content = () => {
    if (tab === 'partitions') return live(h('div'), async () => partitions(name, await describe()), signal)
    // What goes wrong is told by the tab.
    repeat(describe, () => {}, signal)
    if (tab === 'groups')
      return live(h('div'), async () => groups.ofTopic(name, await ask('groups', { topic: name, page: here().words.page }, signal)), signal)
    if (tab === 'columns') return columns.view(name, signal)
    if (tab === 'settings') return live(h('div'), settings, signal)
    return offset ? record.view(name, partition, offset, signal) : records.view(name, signal)
  }
  const tabs = TABS.map((text) => {
    const own = text.toLowerCase()
    return h(
      'a',
      { id: `tab-${own}`, href: to(own === 'records' ? ['topics', name] : ['topics', name, own]), 'aria-current': own === tab && 'page' },
      text,
    )
  })
  return [head, summary, h('nav', { class: 'tabs', 'aria-label': 'Topic views' }, tabs), content()]
}
