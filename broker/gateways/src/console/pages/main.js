// Where the console begins: finds out who looks, and shows the view that the address names.

import { here } from './address.js'
import { REFRESH, ask, repeat } from './api.js'
import * as cluster from './cluster.js'
import { byId, fill, h, update } from './dom.js'
import * as groups from './groups.js'
import * as keys from './keys.js'
import { empty, failure, said, state, title } from './parts.js'
import * as schemas from './schemas.js'
import * as sql from './sql.js'
import * as table from './table.js'
import * as topic from './topic.js'
import * as topics from './topics.js'
import * as views from './views.js'

/** @typedef {{ node: number, user: string | null, sees_cluster: boolean, closed: { why: string, how: string } | null }} Session */

/** Ends all that the view before was doing. */
let viewing = new AbortController()
/** The list, or the thing in it, that was shown last. */
let shown = ''

/**
 * @param {string} list
 * @param {string | undefined} name
 * @param {AbortSignal} signal
 */
function view(list, name, signal) {
  if (list === 'cluster') return cluster.view(signal)
  if (list === 'topics') return name ? topic.view(name, signal) : topics.list(false, signal)
  if (list === 'groups') return name ? groups.view(name, signal) : groups.list(signal)
  if (list === 'tables') return name ? table.view(name, signal) : topics.list(true, signal)
  if (list === 'views') return views.list(signal)
  if (list === 'sql') return sql.view(signal)
  if (list === 'schemas') return name ? schemas.view(name, signal) : schemas.list(signal)
  return [title('Not found'), empty('This page does not exist', 'Choose one of the pages above.')]
}

/** @param {Session} session */
function show(session) {
  const [list = session.sees_cluster ? 'cluster' : 'topics', name] = here().path
  for (const link of byId('views').querySelectorAll('a')) link.ariaCurrent = link.hash === `#/${list}` ? 'page' : null
  viewing.abort()
  viewing = new AbortController()
  const [focused, isSame] = [document.activeElement?.id, shown === `${list}/${name}`]
  shown = `${list}/${name}`
  fill(byId('view'), view(list, name, viewing.signal))
  // Who has used a control stays at it; a new view is read from its heading on.
  const control = isSame && focused ? document.getElementById(focused) : null
  ;(control ?? document.querySelector('h1'))?.focus({ preventScroll: true })
  if (control instanceof HTMLInputElement && control.selectionStart != null) control.selectionStart = control.value.length
  scrollTo(0, 0)
}

/** Light or dark as the system has it, until somebody chooses. */
function theme() {
  const root = document.documentElement
  const kept = (/** @type {(storage: Storage) => string | null | void} */ use) => {
    try {
      return use(localStorage)
    } catch {
      // A browser may keep nothing.
      return null
    }
  }
  root.dataset.theme = kept((storage) => storage.getItem('weir-theme')) || ''
  byId('theme').addEventListener('click', () => {
    const ofSystem = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light'
    const other = (root.dataset.theme || ofSystem) === 'dark' ? 'light' : 'dark'
    root.dataset.theme = other === ofSystem ? '' : other
    kept((storage) => storage.setItem('weir-theme', root.dataset.theme ?? ''))
  })
}

function watchHealth() {
  const health = byId('health')
  const tell = (/** @type {unknown} */ problem) => {
    health.hidden = false
    if (problem != null) update(health, state('bad', 'Not responding'))
  }
  repeat(async () => update(health, cluster.verdict(await ask('cluster', {}))), tell, new AbortController().signal, REFRESH)
}

/** @param {Session} session */
function begin(session) {
  fill(byId('who'), session.user && h('bdi', {}, session.user.replace(/^User:/, ''), ' · '), `node ${session.node}`)
  if (session.closed) {
    const { why, how } = session.closed
    document.title = 'No data · Weir'
    byId('views').hidden = true
    const words = [why, how, 'then restart the broker. See docs/operating/console.md for details'].map((text) => h('p', {}, said(text)))
    return fill(byId('view'), h('div', { class: 'panel closed' }, h('h1', {}, 'The console cannot show data here'), words))
  }
  addEventListener('hashchange', () => show(session))
  show(session)
  if (session.sees_cluster) watchHealth()
}

theme()
keys.listen()
ask('session', {}).then(begin, (problem) => fill(byId('view'), failure(problem)))
