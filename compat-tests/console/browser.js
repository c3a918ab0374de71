// Chromium, and what holds for every page that it shows.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { text } from 'node:stream/consumers'
import { chromium } from 'playwright-core'
import { PATIENCE, until } from './brokers.js'

const QUIET = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
]

const SCREENSHOTS = process.env.WEIR_CONSOLE_SCREENSHOTS

let launching

export const browser = () => (launching ??= chromium.launch({ executablePath: process.env.WEIR_CHROMIUM, args: QUIET }))

export const close = async () => (await launching)?.close()

/** Runs in the page, whose own listener comes first. */
const change = (hash) =>
  new Promise((done) => {
    const before = location.href
    addEventListener('hashchange', () => done(), { once: true })
    location.hash = hash
    if (location.href === before) done()
  })

/**
 * Does something on a page of a broker's console. No request may leave its origin, no script may fail, and the browser may complain
 * of nothing but answers with one of the statuses `refused`, or with 503: on a busy machine a node can be late, and pages ask again.
 */
export async function visit(broker, { refused = [], ...options }, body) {
  const context = await (await browser()).newContext({ ignoreHTTPSErrors: true, timezoneId: 'UTC', ...options })
  context.setDefaultTimeout(PATIENCE)
  const [page, wrong] = [await context.newPage(), []]
  const isExpected = (message) => [503, ...refused].some((status) => message.text().includes(`status of ${status}`))
  context.on('request', (request) => request.url().startsWith(`${broker.origin}/`) || wrong.push(`it has asked ${request.url()}`))
  page.on('console', (message) => isExpected(message) || wrong.push(message.text()))
  page.on('pageerror', (error) => wrong.push(error.stack))
  page.on('dialog', (dialog) => wrong.push(`a dialog: ${dialog.message()}`))
  const tools = {
    page,
    /** Goes to a view. Within the console it waits until the view before is gone, which `goto` does not. */
    open: (address) =>
      page.url().startsWith(broker.origin) ? page.evaluate(change, `#/${address}`) : page.goto(`${broker.origin}/console/#/${address}`),
    /** Saves a screenshot, if WEIR_CONSOLE_SCREENSHOTS names a directory. */
    shoot: (name) => SCREENSHOTS && page.screenshot({ path: `${SCREENSHOTS}/${name}.png`, fullPage: true }),
    texts: (selector) => page.locator(selector).allTextContents(),
    /** Waits until something in sight has a text. */
    sees: (words, selector = 'main') => page.locator(selector).filter({ hasText: words, visible: true }).first().waitFor(),
    /** Waits until the elements have exactly these texts. */
    async lists(selector, wanted) {
      let found
      const are = async () => JSON.stringify((found = await tools.texts(selector))) === JSON.stringify(wanted)
      await until(selector, are).catch(() => assert.deepEqual(found, wanted))
    },
  }
  try {
    await body(tools)
  } catch (error) {
    wrong.push(error.stack, `the page says: ${(await page.locator('body').innerText()).slice(0, 1500)}`)
  }
  await context.close()
  assert(wrong.length === 0, wrong.join('\n'))
}

/** Asks without a browser, which would not send every header. The certificates of the checks vouch for themselves. */
export async function get(broker, path, options = {}, sent = undefined) {
  const protocol = broker.origin.startsWith('https') ? https : http
  const [response] = await once(
    protocol.request(broker.origin + path, { rejectUnauthorized: false, agent: false, ...options }).end(sent),
    'response',
  )
  const body = await text(response)
  const json = response.headers['content-type'] === 'application/json' ? JSON.parse(body) : null
  return { status: response.statusCode, headers: response.headers, body, json }
}

export const api = (broker, what, words = {}, options = {}) => get(broker, `/console/api/${what}?${new URLSearchParams(words)}`, options)

/** Waits until so many nodes live and nothing is wrong, unless with the room on this machine's disk; what the page then says. */
export async function verdict(broker, nodes = 1) {
  let cluster
  await until('the cluster is healthy', async () => {
    cluster = (await api(broker, 'cluster')).json
    const living = cluster.nodes?.filter((it) => it.lives).length
    return living === nodes && cluster.problems === 0 && cluster.findings.every((it) => it.detail.endsWith('are free'))
  })
  return cluster.warnings > 0 ? 'warning' : 'Healthy'
}
