// Keys that work in every view; index.html lists them. All that they do can be done with Tab and Enter, too.

import { byId } from './dom.js'

/** @type {Record<string, string | undefined>} */
const AFTER_G = { c: '#/cluster', t: '#/topics', g: '#/groups', b: '#/tables', v: '#/views', s: '#/schemas', q: '#/sql' }

/**
 * Moves the focus by so many rows, or to the first.
 * @param {number} step
 */
function move(step) {
  const rows = /** @type {HTMLElement[]} */ ([...document.querySelectorAll('[data-row]')])
  const now = rows.findIndex((row) => row.closest('tr, details')?.contains(document.activeElement))
  const next = now < 0 ? rows[0] : (rows[now + step] ?? (step < 0 ? document.getElementById('find') : null))
  next?.focus()
}

export function listen() {
  const help = /** @type {HTMLDialogElement} */ (byId('keys'))
  byId('help').addEventListener('click', () => help.showModal())
  byId('close').addEventListener('click', () => help.close())
  let isAfterG = false
  document.addEventListener('keydown', (event) => {
    const { key, target } = event
    if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing || help.open || !(target instanceof HTMLElement)) return
    const view = isAfterG && AFTER_G[key]
    const isTyping = target.matches('input:not([type="checkbox"]), select, textarea')
    const isOnRow = target.matches('[data-row]')
    isAfterG = key === 'g' && !isAfterG && !isTyping
    if (key === 'Escape' && isTyping) target.blur()
    else if (key === 'ArrowDown' && (isOnRow || target.matches('input#find'))) move(1)
    else if (isTyping) return
    else if (view) location.hash = view
    else if (key === 'j') move(1)
    else if (key === 'k' || (key === 'ArrowUp' && isOnRow)) move(-1)
    else if (key === '/') document.getElementById('find')?.focus()
    else if (key === 'l') document.getElementById('live')?.click()
    else if (key === '?') help.showModal()
    else return
    event.preventDefault()
  })
}
