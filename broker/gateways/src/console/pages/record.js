// One record: as a row that opens, and at an address of its own.

import { to } from './address.js'
import { ask } from './api.js'
import { fill, h } from './dom.js'
import { number, time } from './format.js'
import { failure, said } from './parts.js'
import { keyLine, line, whole } from './value.js'

/** @typedef {import('./value.js').Shown} Shown */
/** @typedef {{ reason: string, cause: string, fix: string }} Skipped */
/** @typedef {{ partition: number, offset: number, timestamp: number, key: Shown | null, value: Shown | null, header_count: number, headers: [Shown, Shown | null][], skipped: Skipped | null }} Found */

/** The titles above rows. */
export const heads = () =>
  h(
    'div',
    { class: 'heads', 'aria-hidden': 'true' },
    ['Time', 'Partition', 'Offset', 'Key', 'Value'].map((text, place) => h('span', { class: [1, 2].includes(place) && 'right' }, text)),
  )

/**
 * @param {string} name
 * @param {Found} record
 * @param {string} sought
 */
function all(name, record, sought) {
  const { partition, offset, timestamp, headers, header_count, skipped } = record
  const link = h('a', { href: to(['topics', name, 'records', partition, offset]) }, `Partition ${partition}, offset ${offset}`)
  const around = h('a', { class: 'end', href: to(['topics', name], { from: 'offset', at: offset, partition }) }, 'Browse from this offset')
  const text = (/** @type {Shown | null} */ it) => (it?.form === 'hex' || !it?.text ? line(it) : h('bdi', {}, it.text, it.is_cut && '…'))
  const rows = headers.map(([key, value]) => h('tr', {}, h('td', { class: 'dim' }, text(key)), h('td', {}, text(value))))
  const cut = header_count > headers.length && `the first ${headers.length} of ${number(header_count)}`
  return [
    h('div', { class: 'note' }, link, timestamp >= 0 && h('span', {}, `${time(timestamp)} (${timestamp})`), around),
    skipped && h('div', { class: 'panel finding' }, h('b', {}, 'Skipped: '), h('bdi', {}, skipped.cause), h('p', {}, said(skipped.fix))),
    record.key && whole('Key', record.key, sought),
    whole('Value', record.value, sought),
    rows.length > 0 &&
      h(
        'div',
        {},
        h('div', { class: 'note' }, h('b', {}, 'Headers'), cut),
        h('div', { class: 'panel headers' }, h('table', {}, h('tbody', {}, rows))),
      ),
  ]
}

/**
 * Fills an element with all of a record.
 * @param {HTMLElement} element
 * @param {{ name: string, partition: number | string, offset: number | string }} words
 * @param {string} sought
 * @param {AbortSignal} signal
 */
async function load(element, words, sought, signal) {
  fill(element, h('p', { class: 'note' }, 'Loading…'))
  try {
    fill(element, all(words.name, await ask('record', words, signal), sought))
  } catch (problem) {
    fill(element, failure(problem))
  }
}

/**
 * @param {string} name of the topic
 * @param {Found} record
 * @param {string} sought
 * @param {AbortSignal} signal
 */
export function row(name, record, sought, signal) {
  const { partition, offset, timestamp, key, value, skipped } = record
  const summary = h(
    'summary',
    { 'data-row': true },
    h('span', { class: 'dim' }, time(timestamp)),
    h('span', { class: 'dim right' }, partition),
    h('span', { class: 'dim right', title: offset }, offset),
    h('span', { class: !key && 'minor' }, keyLine(key, sought)),
    h('span', {}, skipped && h('span', { class: 'tag bad', title: skipped.cause }, skipped.reason), line(value, sought)),
  )
  const body = h('div', { class: 'whole' })
  const toggle = () => {
    if (!element.open) fill(body)
    // A list has only the beginning of a record.
    else if (key?.is_cut || value?.is_cut || record.header_count > 0) load(body, { name, partition, offset }, sought, signal)
    else fill(body, all(name, record, sought))
  }
  const element = h('details', { toggle }, summary, body)
  return element
}

/**
 * @param {string} name
 * @param {string} partition
 * @param {string} offset
 * @param {AbortSignal} signal
 */
export function view(name, partition, offset, signal) {
  const element = h('div', { class: 'whole panel' })
  load(element, { name, partition, offset }, '', signal)
  return element
}
