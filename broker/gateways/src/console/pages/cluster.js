// The cluster: whether it is healthy, what may be stopped, who is behind, and where records come.

import { to } from './address.js'
import { ask } from './api.js'
import { h, svg } from './dom.js'
import { UNKNOWN, bytes, counted, number, short } from './format.js'
import * as groups from './groups.js'
import { fact, live, said, state, table, tiles, title } from './parts.js'
import * as topics from './topics.js'

/** Rows of the short lists. */
const FEW = 6
/** Subjects that a finding names. */
const MOST_NAMED = 3

/** @param {{ problems: number, warnings: number }} cluster */
export function verdict({ problems, warnings }) {
  if (problems > 0) return state('bad', counted(problems, 'problem'))
  return warnings > 0 ? state('warn', counted(warnings, 'warning')) : state('good', 'Healthy')
}

/** @param {{ names: string[], count: number }} partitions */
function named({ names, count }) {
  if (names.length === 0) return counted(count, 'partition')
  return names.join(', ') + (count > names.length ? ` and ${number(count - names.length)} more` : '')
}

/**
 * Leaders tell whom they need some seconds after another node has gone, so none is spared while another has a problem.
 * @param {any} node
 * @param {{ nodes: any[], findings: any[] }} cluster
 */
function mayStop({ id, lives, is_silent, needed_by, not_spread }, { nodes: all, findings }) {
  const why = (/** @type {string} */ text) => h('span', { class: 'dim' }, text)
  const hasProblem = (/** @type {number} */ id) => findings.some((it) => it.severity === 'problem' && it.subject === `broker ${id}`)
  const unwell = all.find((it) => it.id !== id && (!it.lives || it.is_silent || hasProblem(it.id)))
  if (all.length === 1) return [state('warn', 'No'), why(': it is the only node')]
  if (!lives || is_silent) return why(UNKNOWN)
  if (needed_by.count > 0) return [state('bad', 'No'), why(`: required by ${named(needed_by)}`)]
  if (unwell) return [state('bad', 'No'), why(`: fix node ${unwell.id} first`)]
  if (not_spread.count > 0) return [state('warn', 'Yes'), why(`, except for ${named(not_spread)} (too few replicas)`)]
  return state('good', 'Yes')
}

/** @param {any} node */
function standing({ lives, is_silent, to_be_replaced }) {
  if (lives) return is_silent ? state('bad', 'Not responding') : state('good', 'Alive')
  return state('bad', to_be_replaced ? 'Awaiting replacement' : 'No heartbeat')
}

/** @param {{ total: number, free: number } | null} disk */
function room(disk) {
  if (!disk?.total) return UNKNOWN
  const used = svg('rect', { width: `${Math.round(100 - (100 * disk.free) / disk.total)}%`, height: '100%' })
  return [svg('svg', { class: 'meter', 'aria-hidden': 'true' }, used), `${bytes(disk.free)} free`]
}

/** @param {any} cluster */
function nodes(cluster) {
  /** @type {import('./parts.js').Column[]} */
  const columns = [
    { title: 'Node', cell: (it) => [h('b', {}, it.id), it.is_controller && h('span', { class: 'tag minor' }, 'controller')] },
    { title: 'State', cell: standing },
    { title: 'Safe to stop', class: 'wrap', cell: (it) => mayStop(it, cluster), hint: 'One node at a time' },
    { title: 'Address', class: 'minor', cell: (it) => [it.address ?? UNKNOWN, it.rack && h('span', { class: 'tag' }, it.rack)] },
    { title: 'Leaders', class: 'right minor', cell: (it) => number(it.leads) },
    { title: 'Replicas', class: 'right minor', cell: (it) => number(it.replicas) },
    { title: 'Disk', class: 'minor', cell: (it) => room(it.disk) },
  ]
  return table(columns, cluster.nodes)
}

/**
 * Findings that say the same are told once: a node that is gone leaves one for each topic.
 * @param {any[]} all
 */
function findings(all) {
  /** @type {Map<string, any[]>} */
  const alike = new Map()
  for (const it of all) {
    const key = [it.severity, it.detail, it.step].join()
    alike.set(key, [...(alike.get(key) ?? []), it])
  }
  const about = (/** @type {any} */ { topic, subject }) =>
    topic ? h('a', { href: to(['topics', topic, 'partitions']) }, subject) : subject
  return [...alike.values()].map((same) => {
    const { severity, detail, step } = same[0]
    const subjects = same.slice(0, MOST_NAMED).flatMap((it, place) => [place > 0 && '; ', about(it)])
    const more = same.length > MOST_NAMED && ` and ${number(same.length - MOST_NAMED)} more`
    return h('div', { class: `panel finding ${severity}` }, h('b', {}, subjects, more), `: ${detail}`, h('p', { class: 'dim' }, said(step)))
  })
}

/** @param {any} cluster */
function draw(cluster) {
  const living = cluster.nodes.filter((/** @type {any} */ it) => it.lives && !it.is_silent).length
  return [
    h(
      'div',
      { class: 'facts' },
      fact('ID', cluster.id),
      fact('Version', cluster.version),
      cluster.remote && [fact('Remote size', bytes(cluster.remote.bytes)), fact('Upload lag', bytes(cluster.remote.lag_bytes))],
    ),
    tiles([
      ['Health', verdict(cluster)],
      ['Nodes alive', `${living} of ${cluster.nodes.length}`],
      ['Topics', number(cluster.topics)],
      ['Partitions', number(cluster.partitions)],
      [cluster.remote ? 'Local size' : 'Size', bytes(cluster.bytes)],
      ['Records per second', short(cluster.per_second)],
    ]),
    h(
      'div',
      {},
      findings(cluster.findings),
      cluster.untold > 0 &&
        h('p', { class: 'note' }, `And ${number(cluster.untold)} more, omitted for length or because you lack permission.`),
    ),
    h('h2', {}, 'Nodes'),
    nodes(cluster),
    cluster.nodes.length > 1 &&
      h('p', { class: 'note' }, h('span', {}, said('Stop one node at a time. In scripts, use `weir cluster status --spare ID --wait 60`'))),
  ]
}

/** @param {AbortSignal} signal */
export function view(signal) {
  const behind = async () => groups.few((await ask('groups', {}, signal)).rows.slice(0, FEW))
  const busy = async () => topics.few((await ask('topics', { sort: 'rate' }, signal)).rows.slice(0, FEW))
  return [
    title('Cluster'),
    live(h('div'), async () => draw(await ask('cluster', {}, signal)), signal),
    h(
      'div',
      { class: 'pair' },
      h('section', {}, h('h2', {}, 'Highest consumer lag'), live(h('div'), behind, signal)),
      h('section', {}, h('h2', {}, 'Busiest topics'), live(h('div'), busy, signal)),
    ),
  ]
}
