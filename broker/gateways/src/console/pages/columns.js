// The column types of a table or topic.

import { ask } from './api.js'
import { h } from './dom.js'
import { empty, inCommand, live, said, table } from './parts.js'

/** @type {Record<string, string>} */
const ORIGINS = { setting: 'Declared in the topic setting `kv.columns`', registry: 'Derived from the schemas in the registry' }

/**
 * A column's type, below its name in a table's header.
 * @param {string | undefined} type
 */
export const typeLabel = (type) => type && h('div', { class: 'type' }, type)

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
export function view(name, signal) {
  const draw = async () => {
    const { origin, columns, primary_key, strict } = await ask('columns', { name }, signal)
    if (!origin) {
      const advice = 'Queries infer types from the JSON, so times are text and decimals are floats. To declare types:'
      return empty('No declared columns', advice, `weir kv columns ${inCommand(name)} --suggest`)
    }
    const keyLabel = (/** @type {number} */ at) => at >= 0 && (primary_key.length > 1 ? `primary key, part ${at + 1}` : 'primary key')
    /** @type {import('./parts.js').Column[]} */
    const layout = [
      { title: 'Column', cell: (it) => h('bdi', {}, it.name) },
      { title: 'Type', cell: (it) => h('code', {}, it.type) },
      {
        title: 'Constraints',
        cell: (it) => [keyLabel(primary_key.indexOf(it.name)), it.not_null && 'not null'].filter(Boolean).join(', '),
      },
    ]
    const note = `${ORIGINS[origin]}${strict ? ', as strict: `select *` returns only these columns' : ''}`
    return [h('p', { class: 'note' }, h('span', {}, said(note))), table(layout, columns)]
  }
  return live(h('div'), draw, signal)
}
