// The materialized views, with their state and lag.

import { to } from './address.js'
import { ask } from './api.js'
import { h } from './dom.js'
import { duration, number, sentence } from './format.js'
import { empty, live, opens, paged, state, title } from './parts.js'

/** Any other state is a warning. @type {Record<string, 'good' | 'bad' | undefined>} */
const TONES = { running: 'good', stopped: 'bad', unavailable: 'bad' }

/** @type {import('./parts.js').Column[]} */
const COLUMNS = [
  { title: 'View', cell: (it) => opens(to(['tables', it.name]), it.name) },
  { title: 'Source', class: 'minor', cell: (it) => it.source && h('a', { href: to(['topics', it.source]) }, h('bdi', {}, it.source)) },
  {
    title: 'State',
    class: 'wrap narrow',
    cell: (it) => [
      state(TONES[it.state] ?? 'warn', it.state.charAt(0).toUpperCase() + it.state.slice(1)),
      // It can quote a record, so nothing in it is shown as a command.
      it.reason && h('div', { class: 'reason dim' }, h('bdi', {}, sentence(it.reason))),
    ],
  },
  { title: 'Lag', class: 'right', cell: (it) => number(it.lag_offsets), hint: 'Source offsets that the view has not applied' },
  { title: 'Lag time', class: 'right minor', cell: (it) => duration(it.lag_seconds), hint: 'Time since the view was last caught up' },
  {
    title: 'Skipped',
    class: 'right minor',
    cell: (it) => h('span', { class: it.skipped ? 'warn' : 'dim' }, number(it.skipped)),
    hint: 'Source records that were not applied. `weir view describe` shows why.',
  },
]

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
