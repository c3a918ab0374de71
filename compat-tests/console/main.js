// The checks of the console, in Chromium. Arguments: the folder of the pages, three free ports, and texts that choose checks.

import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Broker, DIRECTORY, run, until, using } from './brokers.js'
import * as browser from './browser.js'
import * as data from './data.js'
import * as guards from './guards.js'
import * as typed from './typed.js'
import * as views from './views.js'

/** Checks that run at a time; they mostly wait. */
const AT_ONCE = 4

const [pages, ports, ...chosen] = process.argv.slice(2)

/** Three nodes, of which one is stopped: the others say so, say that neither may follow it, and go on showing everything. */
async function cluster() {
  const secret = join(DIRECTORY, 'secret')
  writeFileSync(secret, 'a secret of three brokers', { mode: 0o600 })
  const voters = ports
    .split(',')
    .map((port, place) => `${place + 1}@127.0.0.1:${port}`)
    .join(',')
  const starting = [1, 2, 3].map((id) =>
    Broker.start(`node-${id}`, { 'node.id': id, 'controller.quorum.voters': voters, 'weir.cluster.secret.file': secret }),
  )
  await using(starting, async (one, _, three) => {
    const healthy = await browser.verdict(one, 3)
    await one.table('spread', '--partitions', '3', '--replication-factor', '3')
    await one.produce(
      'spread',
      views.range(30, (number) => ({ key: `key-${number}`, value: `{"n":${number}}` })),
    )
    await one.commit('readers', 'spread', 0)
    await browser.visit(one, {}, async ({ page, open, sees, lists, texts }) => {
      const showsAll = async () => {
        await open('groups')
        await lists('tbody td:nth-child(-n + 2)', ['readers', '30'])
        await open('topics/spread?live=1')
        await page.locator('summary').nth(29).waitFor()
        // A page asks for rows once, and a new leader has to load them.
        await until('the table answers', async () => (await browser.api(one, 'rows', { name: 'spread', count: 1 })).json.count === 30)
        await open('tables/spread?where=n = 7')
        await lists('td', ['key-7', '7'])
      }
      await open('cluster')
      await sees(healthy, '.tiles')
      await lists('td.wrap', ['Yes', 'Yes', 'Yes'])
      await showsAll()
      await open('cluster')
      await three.stop()
      await sees('problem', '.tiles')
      assert(!(await texts('td.wrap')).slice(0, 2).includes('Yes'), 'a second node may be stopped')
      await sees(/^3No heartbeat/, 'tr')
      await sees('broker 3', '.finding')
      await sees('2 of 3 replicas are in sync', '.finding')
      await sees('problem', '#health')
      await page
        .locator('td.wrap', { hasText: /^No: required by .*spread-0/ })
        .nth(1)
        .waitFor()
      await showsAll()
    })
  })
}

/** The pages' scripts have types and one form, nothing that is unused, and are all in the binary. */
async function scripts() {
  const files = readdirSync(pages)
  const scripts = files.filter((file) => file.endsWith('.js')).map((file) => join(pages, file))
  const tool = (path, options) =>
    run(process.execPath, [fileURLToPath(new URL(`node_modules/${path}`, import.meta.url)), ...options.split(' '), ...scripts])
  await tool(
    'typescript/bin/tsc',
    '--allowJs --checkJs --noEmit --strict --noUnusedLocals --noUnusedParameters --skipLibCheck --target es2023',
  )
  await tool('prettier/bin/prettier.cjs', '--check --no-semi --single-quote --print-width 140')
  for (const file of files) {
    const { status, body } = await browser.get(await views.shared(), `/console/${file}`)
    assert.equal(status, 200, file)
    assert.doesNotMatch(body, /(inner|outer)HTML|insertAdjacentHTML|document\.write|DOMParser|\beval\(/, file)
  }
}

const checks = { cluster, scripts, ...guards.checks, ...views.checks, ...data.checks, ...typed.checks }
const all = Object.entries(checks).map(([name, check]) => [`console.${name}`, check])
const left = all.filter(([name]) => chosen.length === 0 || chosen.some((text) => name.includes(text)))
for (const [name] of left) console.log(`PLAN\t${name}`)

async function work() {
  while (left.length > 0) {
    const [[name, check], begun] = [left.shift(), Date.now()]
    const [result, detail] = await check().then(
      (detail) => ['ok', detail ?? ''],
      (error) => ['fail', error.stack],
    )
    console.log(['CHECK', name, result, Date.now() - begun, detail.replace(/\s+/g, ' ')].join('\t'))
  }
}

mkdirSync(DIRECTORY, { recursive: true })
await Promise.all(views.range(AT_ONCE, work))
await Promise.all([browser.close(), views.close()])
