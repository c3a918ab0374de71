// Groups: who is behind, and since when.

import { here, to } from './address.js'
import { ask } from './api.js'
import { chart, sketch, trend } from './chart.js'
import { h, update } from './dom.js'
import { UNKNOWN, number } from './format.js'
import { empty, fact, filtered, inCommand, live, opens, paged, pager, state, table, tiles, title } from './parts.js'

/** @typedef {import('./parts.js').Column} Column */

/** @param {string | null} name */
function standing(name) {
  if (name === 'Stable') return state('good', name)
  return name === 'Empty'
    ? state('dim', 'No members')
    : state('warn', name?.replace(/(?<=.)[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`) ?? UNKNOWN)
}

const lag = (/** @type {number | null} */ records) => h(records ? 'b' : 'span', { class: !records && 'dim' }, number(records))
const topic = (/** @type {string} */ name) => h('a', { href: to(['topics', name]) }, name)
const topics = (/** @type {any} */ { topics, topic_count }) => [
  ...topics.flatMap((/** @type {string} */ name, /** @type {number} */ place) => [place > 0 && ', ', topic(name)]),
  topic_count > topics.length && ` and ${number(topic_count - topics.length)} more`,
]

/** @type {Record<string, Column>} */
const COLUMN = {
  name: { title: 'Group', sort: 'name', cell: (it) => opens(to(['groups', it.name]), it.name) },
  lag: { title: 'Lag', sort: 'lag', class: 'right', cell: (it) => lag(it.lag), hint: 'Records after the committed offsets' },
  history: { title: 'History', cell: (it) => sketch(it.history) },
  state: { title: 'State', class: 'minor', cell: (it) => standing(it.state) },
  kind: { title: 'Type', class: 'minor dim', cell: (it) => it.kind },
  topics: { title: 'Topics', class: 'minor', cell: topics },
}

/** @type {Column[]} */
const MEMBERS = [
  { title: 'Client', cell: (it) => [h('bdi', {}, it.client_id), it.instance && h('bdi', { class: 'tag' }, it.instance)] },
  { title: 'Host', cell: (it) => it.host },
  { title: 'Partitions', class: 'right', cell: (it) => number(it.partitions) },
  { title: 'Member ID', class: 'minor mono dim', cell: (it) => h('bdi', { title: it.id }, it.id) },
]

const none = (name = 'TOPIC') =>
  empty(
    'No groups',
    'A group appears here when its first consumer joins, if you have permission to see it. To start one:',
    `weir consume ${inCommand(name)} --group readers`,
  )

/**
 * Some groups, for the first page.
 * @param {any[]} rows
 */
export const few = (rows) => (rows.length ? table([COLUMN.name, COLUMN.lag, COLUMN.history], rows) : none())

/**
 * Those that read a topic.
 * @param {string} name
 * @param {any} answer
 */
export const ofTopic = (name, answer) =>
  answer.count
    ? [table([COLUMN.name, COLUMN.lag, COLUMN.history, COLUMN.state, COLUMN.kind], answer.rows), pager(answer, 'group')]
    : none(name)

/** @param {AbortSignal} signal */
export function list(signal) {
  const draw = (/** @type {any} */ answer) => {
    const { filter, sort = 'lag' } = here().words
    if (answer.count === 0) return filter ? empty(`No groups match “${filter}”`, 'Try a shorter filter.') : none()
    return [table(Object.values(COLUMN), answer.rows, sort), pager(answer, 'group')]
  }
  return [title('Groups'), ...filtered({ what: 'groups', label: 'Filter groups' }, draw, signal)]
}

/** @param {any} group */
function offsets(group) {
  const clients = new Map(group.members.map((/** @type {any} */ it) => [it.id, `${it.client_id} at ${it.host}`]))
  const next = (/** @type {any} */ it) => to(['topics', it.topic], { from: 'offset', at: it.committed, partition: it.partition })
  /** @type {Column[]} */
  const columns = [
    { title: 'Topic', cell: (it) => topic(it.topic) },
    { title: 'Partition', class: 'right', cell: (it) => it.partition },
    { title: 'Lag', class: 'right', cell: (it) => lag(it.lag) },
    {
      title: group.kind === 'share' ? 'Start offset' : 'Committed offset',
      class: 'right',
      cell: (it) =>
        it.committed == null
          ? UNKNOWN
          : h('a', { href: next(it), 'data-row': true, title: 'Show records from this offset' }, number(it.committed)),
    },
    { title: 'End offset', class: 'right minor', cell: (it) => number(it.latest) },
    {
      title: 'Consumer',
      class: 'minor dim',
      cell: (it) => (it.members?.length > 1 ? `${it.members.length} members` : h('bdi', {}, clients.get(it.member) ?? UNKNOWN)),
    },
  ]
  const rows = group.offsets.toSorted((/** @type {any} */ a, /** @type {any} */ b) => (b.lag ?? -1) - (a.lag ?? -1))
  return rows.length
    ? paged(columns, rows, 'partition')
    : [empty('No offsets', 'The group has no committed offsets for topics that you can access.')]
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
export function view(name, signal) {
  const [history, below] = [chart(), h('div')]
  const overTime = h('section', { hidden: true }, h('h2', {}, 'Lag over time'), history.element)
  const draw = async () => {
    const group = await ask('group', { name }, signal)
    overTime.hidden = group.history.length === 0
    history.show(group.history)
    const members = group.members.length > 0 && [h('h2', {}, 'Members'), table(MEMBERS, group.members)]
    update(below, h('h2', {}, 'Partitions'), h('div', {}, offsets(group)), members)
    return [
      h('div', { class: 'facts' }, fact('Type', group.kind), group.assignor ? fact('Assignor', group.assignor) : null),
      tiles([
        ['Lag', number(group.lag)],
        ['Trend', trend(group.history)],
        ['State', standing(group.state)],
        ['Members', number(group.members.length)],
      ]),
    ]
  }
  return [title(name, 'Groups'), live(h('div'), draw, signal), overTime, below]
}
