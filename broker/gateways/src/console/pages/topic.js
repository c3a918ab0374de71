// One topic: its records, partitions, readers and settings.

import { here, to } from './address.js'
import { ask, repeat } from './api.js'
import { h, update } from './dom.js'
import { UNKNOWN, bytes, number } from './format.js'
import * as groups from './groups.js'
import { fact, live, paged, state, table, title } from './parts.js'
import * as record from './record.js'
import * as records from './records.js'

const TABS = ['Records', 'Partitions', 'Groups', 'Settings']

/** @type {import('./parts.js').Column[]} */
const SETTINGS = [
  { title: 'Setting', cell: (it) => [h('span', { class: 'mono' }, it.name), it.is_set && h('span', { class: 'tag' }, 'set')] },
  { title: 'Value', cell: (it) => h('bdi', { class: 'mono', title: it.value }, it.value ?? UNKNOWN) },
  { title: 'Description', class: 'wrap minor dim', cell: (it) => it.about },
]

/** @param {any} partition */
function standing({ trouble, leader, in_sync, replicas }) {
  if (trouble || leader == null) return state('bad', trouble ?? 'No leader')
  return in_sync.length < replicas.length ? state('warn', `${in_sync.length} of ${replicas.length} in sync`) : state('good', 'OK')
}

/**
 * @param {string} name
 * @param {any[]} all
 */
function partitions(name, all) {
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
    { title: 'Size', class: 'right minor', cell: (it) => bytes(it.bytes) },
    { title: 'State', cell: standing },
  ]
  return paged(columns, all, 'partition')
}

/** @param {any[]} all */
function facts(all) {
  const sum = (/** @type {(it: any) => number | null} */ of) =>
    all.some((it) => of(it) == null) ? null : all.reduce((sum, it) => sum + of(it), 0)
  const size = sum((it) => it.bytes)
  return [
    fact('Records', number(sum((it) => (it.end == null || it.begin == null ? null : it.end - it.begin)))),
    size != null && fact('Size', bytes(size)),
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
  const asTable = head.appendChild(h('a', { class: 'button', href: to(['tables', name]), hidden: true }, 'Query as a table'))
  const describe = async () => {
    const topic = await ask('topic', { name }, signal)
    asTable.hidden = !topic.is_table
    update(summary, facts(topic.partitions))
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
    if (tab === 'partitions') return live(h('div'), async () => partitions(name, (await describe()).partitions), signal)
    // What goes wrong is told by the tab.
    repeat(describe, () => {}, signal)
    if (tab === 'groups')
      return live(h('div'), async () => groups.ofTopic(name, await ask('groups', { topic: name, page: here().words.page }, signal)), signal)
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
