// The materialized views, with their state and lag.

import { to } from './address.js'
import { ask } from './api.js'
import { h } from './dom.js'
import { duration, number, sentence } from './format.js'
import { empty, fact, live, opens, paged, state, title } from './parts.js'

/** Any other state is a warning. @type {Record<string, 'good' | 'bad' | undefined>} */
const TONES = { running: 'good', stopped: 'bad', unavailable: 'bad' }

/** @param {any} view */
const sourceLink = ({ source }) => source && h('a', { href: to(['topics', source]) }, h('bdi', {}, source))

/** @param {any} view */
const stateLabel = (view) => state(TONES[view.state] ?? 'warn', view.state.charAt(0).toUpperCase() + view.state.slice(1))

/**
 * The reason can quote a record, so nothing in it is shown as a command.
 * @param {any} view
 */
const stateReason = ({ reason }) => reason && h('div', { class: 'reason dim' }, h('bdi', {}, sentence(reason)))

/** @type {import('./parts.js').Column[]} */
const COLUMNS = [
  { title: 'View', cell: (it) => opens(to(['tables', it.name]), it.name) },
  { title: 'Source', class: 'minor', cell: sourceLink },
  { title: 'State', class: 'wrap narrow', cell: (it) => [stateLabel(it), stateReason(it)] },
  { title: 'Lag', class: 'right', cell: (it) => number(it.lag_offsets), hint: 'Source offsets that the view has not applied' },
  { title: 'Lag time', class: 'right minor', cell: (it) => duration(it.lag_seconds), hint: 'Time since the view was last caught up' },
  {
    title: 'Skipped',
    class: 'right minor',
    cell: (it) => h('span', { class: it.skipped ? 'warn' : 'dim' }, number(it.skipped)),
    hint: 'Source records that were not applied. `weir view describe` shows why.',
  },
]

/**
 * One view's source, state and lag, for its table page.
 * @param {string} name
 * @param {AbortSignal} signal
 */
export function summary(name, signal) {
  const draw = async () => {
    const view = await ask('view', { name }, signal)
    const facts = [
      fact('View of', sourceLink(view)),
      fact('State', stateLabel(view)),
      fact('Lag', number(view.lag_offsets)),
      fact('Lag time', duration(view.lag_seconds)),
      view.skipped > 0 && fact('Skipped source records', number(view.skipped)),
    ]
    return [h('div', { class: 'facts' }, facts), stateReason(view)]
  }
  return live(h('div', { id: 'view-state' }), draw, signal)
}

/** @param {AbortSignal} signal */
export function list(signal) {
  const draw = async () => {
    const { views } = await ask('views', {}, signal)
    if (views.length > 0) return paged(COLUMNS, views, 'view')
    return empty(
      'No views',
      'A view is a table that Weir derives from a topic. To create one:',
      'weir view create orders-now --from orders',
    )
  }
  return [title('Views'), live(h('div'), draw, signal)]
}
