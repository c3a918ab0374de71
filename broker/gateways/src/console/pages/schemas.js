// The schema registry: its subjects, and the versions of one.

import { here, to } from './address.js'
import { ask } from './api.js'
import { fill, h } from './dom.js'
import { empty, fact, failure, filtered, opens, pager, table, title } from './parts.js'
import { whole } from './value.js'

/** @typedef {{ name: string, subject: string, version: number }} Reference */
/** @typedef {{ version: number, id: number, schema: string, schemaType?: string, references?: Reference[] }} Version */

/** @type {Record<string, string | undefined>} */
const FORMATS = { AVRO: 'Avro', JSON: 'JSON Schema', PROTOBUF: 'Protobuf' }

/** @type {import('./parts.js').Column[]} */
const REFERENCES = [
  { title: 'Reference', cell: (it) => h('bdi', {}, it.name) },
  { title: 'Subject', cell: (it) => opens(to(['schemas', it.subject], { version: it.version }), it.subject) },
  { title: 'Version', class: 'right', cell: (it) => it.version },
]

/** @param {AbortSignal} signal */
export function list(signal) {
  const draw = (/** @type {any} */ answer) => {
    const { filter } = here().words
    if (answer.count === 0 && filter) return empty(`No subjects match “${filter}”`, 'Try a shorter filter.')
    if (answer.count === 0) return empty('No schemas', 'The schema registry has no subject that you can access.')
    return [table([{ title: 'Subject', cell: (it) => opens(to(['schemas', it.name]), it.name) }], answer.rows), pager(answer, 'subject')]
  }
  return [title('Schemas'), ...filtered({ what: 'subjects', label: 'Filter subjects' }, draw, signal)]
}

/**
 * @param {string} name
 * @param {{ versions: number[], selected: Version }} subject
 */
function details(name, { versions, selected }) {
  const { version, id, schema, schemaType = 'AVRO', references = [] } = selected
  const format = FORMATS[schemaType] ?? schemaType
  const tab = (/** @type {number} */ own) =>
    h('a', { href: to(['schemas', name], { version: own }), 'aria-current': own === version && 'page' }, `Version ${own}`)
  const form = schemaType === 'PROTOBUF' ? 'text' : 'json'
  const text = whole('Schema', { form, text: schema, label: format, bytes: new Blob([schema]).size, is_cut: false })
  return [
    h('div', { class: 'facts' }, fact('Format', format), fact('Schema ID', id), fact('Versions', versions.length)),
    h('nav', { class: 'tabs versions', 'aria-label': 'Versions' }, versions.toReversed().map(tab)),
    h('div', { class: 'whole panel' }, text),
    references.length > 0 && h('div', {}, h('h2', {}, 'References'), table(REFERENCES, references)),
  ]
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
export function view(name, signal) {
  const content = h('div', {}, h('p', { class: 'note' }, 'Loading…'))
  ask('subject', { name, version: here().words.version }, signal).then(
    (subject) => fill(content, details(name, subject)),
    (problem) => fill(content, failure(problem)),
  )
  return [title(name, 'Schemas'), content]
}
