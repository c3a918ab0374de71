// Each view with real data, on one broker.

import assert from 'node:assert/strict'
import { readFileSync, readdirSync } from 'node:fs'
import { spawn } from 'node:child_process'
import { Broker, WEIR, until, using } from './brokers.js'
import { api, get, verdict, visit } from './browser.js'

const TOPICS = Number(process.env.WEIR_CONSOLE_TOPICS ?? 105)
const ORDERS = 3000
/** The time of the first order. Each further one is a second younger. */
const BEGIN = Date.now() - 86_400_000

export const MARKUP = '<img src=x onerror=alert(1)></script><script>alert(2)</script>"\'&amp;'
export const ROW = '[data-row]'
export const KEYS = 'summary > :nth-child(4)'

export const range = (count, make) => Array.from({ length: count }, (_, number) => make(number))
const order = (number) => ({
  key: `order-${number}`,
  value: `{"id":${number},"item":"${number % 1000 === 7 ? 'Grüner Tee' : 'coffee'}"}`,
  timestamp: BEGIN + 1000 * number,
  partition: number % 3,
})
const user = (number) => ({
  key: `user-${String(number).padStart(3, '0')}`,
  value: JSON.stringify({ city: ['Oslo', 'Rome'][number % 2], age: number }),
})

let starting

/** The broker that checks share, which leave alone what it begins with. */
export const shared = () =>
  (starting ??= (async () => {
    const broker = await Broker.start('shared')
    await broker.weir(['topic', 'create', 'orders', '--partitions', '3', '--config', 'retention.ms=999999999'])
    await broker.table('users', '--config', 'kv.indexes=city')
    await Promise.all([
      broker.produce('orders', range(ORDERS, order)),
      broker.produce('users', range(120, user)),
      broker.weir(['produce', 'jobs', '--create'], 'work\n'.repeat(10)),
    ])
    await broker.commit('billing', 'orders', 900)
    // Before the first look, whose points of lag stay; of later ones only those of every tenth second do.
    await Promise.all([broker.commit('audit', 'orders', 1000), broker.commit('slow', 'jobs', 4)])
    return broker
  })())

export const close = async () => (await starting)?.stop()

export const checks = {
  async first_look() {
    await using([Broker.start('empty')], async (broker) => {
      const tasks = `/proc/${broker.process.pid}/task`
      const works = () =>
        readdirSync(tasks).some((task) => {
          try {
            return readFileSync(`${tasks}/${task}/comm`, 'utf8').includes('weir-console')
          } catch {
            return false
          }
        })
      assert.match((await get(broker, '/metrics')).body, /^weir_connections 0$/m)
      assert(!works(), 'a console that nobody has opened has a thread')
      await visit(broker, { refused: [404] }, async ({ page, open, sees }) => {
        await page.goto(broker.origin)
        await sees(await verdict(broker), '.tiles')
        await sees('it is the only node')
        await sees('weir produce greetings --create')
        await open('tables')
        await sees('weir kv put')
        await open('topics/nothing')
        await sees("Topic 'nothing' does not exist")
        await open('groups/nobody')
        await sees("Group 'nobody' does not exist")
      })
      assert(works())
      assert.deepEqual(JSON.parse(await broker.weir(['topic', 'list', '--all', '--output', 'json'])), [], 'looking has made a topic')
    })
  },

  async topics() {
    const [broker, names] = [await shared(), range(TOPICS, (number) => `many-${String(number).padStart(6, '0')}`)]
    for (let at = 0; at < TOPICS; at += 1000) await broker.weir(['topic', 'create', ...names.slice(at, at + 1000)])
    await visit(broker, {}, async ({ page, open, sees, lists }) => {
      await open('topics')
      await page.getByLabel('Filter topics').fill('MANY')
      await lists(ROW, names.slice(0, 100))
      await sees(`${TOPICS.toLocaleString('en')} topics`)
      await page.getByRole('link', { name: 'Next' }).click()
      await lists(ROW, names.slice(100, 200))
      await page.reload()
      await lists(ROW, names.slice(100, 200))
      await open('topics?sort=records')
      await sees(/^orders3,000/, 'tbody tr:first-child')
      await page.getByRole('link', { name: 'orders' }).click()
      await page.getByRole('link', { name: 'Partitions' }).click()
      await lists('tbody td:nth-child(6)', ['1,000', '1,000', '1,000'])
      await page.getByRole('link', { name: 'Settings' }).click()
      await sees(/^retention.msset999999999/, 'tbody tr:first-child')
    })
  },

  async records() {
    await visit(await shared(), {}, async ({ page, open, sees, lists }) => {
      await open('topics/orders')
      await lists(
        KEYS,
        range(50, (number) => `order-${ORDERS - 1 - number}`),
      )
      await page.getByRole('button', { name: 'Older records' }).click()
      await lists(
        KEYS,
        range(100, (number) => `order-${ORDERS - 1 - number}`),
      )
      await page.getByLabel('Start position').selectOption('oldest')
      await lists(
        KEYS,
        range(50, (number) => `order-${number}`),
      )
      await open(`topics/orders?from=time&at=${BEGIN + 1000 * (ORDERS - 2)}`)
      await lists(KEYS, [`order-${ORDERS - 2}`, `order-${ORDERS - 1}`])
      await open('topics/orders')
      await page.getByLabel('Search keys').fill('GRÜNER t')
      await page.getByRole('button', { name: 'Show' }).click()
      await lists(KEYS, ['order-2007', 'order-1007', 'order-7'])
      await sees('3 found in all 3,000 offsets')
      await lists(
        'mark',
        range(3, () => 'Grüner T'),
      )
      await page.locator('summary').last().click()
      await page.getByRole('link', { name: 'Partition 1, offset 2' }).click()
      await page.reload()
      await lists('pre', ['order-7', '{\n  "id": 7,\n  "item": "Grüner Tee"\n}'])
    })
  },

  /** Whatever the sizes, times and partitions of records: pages have each once, and those of a partition in their order. */
  async pages() {
    const seed = Number(process.env.WEIR_CONSOLE_SEED ?? Math.floor(Math.random() * 2 ** 30))
    let state = seed + 1
    const below = (most) => (state = (state * 48271) % 2147483647) % most
    const [broker, count] = [await shared(), 900]
    const record = (number) => ({
      key: String(number),
      value: (below(4) ? 'hay' : 'needle').padEnd(below(50) ? 9 : 200_000, '.'),
      timestamp: BEGIN + below(5000),
      partition: below(1 + below(4)),
    })
    const records = range(count, record)
    await broker.weir(['topic', 'create', 'random', '--partitions', '5'])
    await broker.produce('random', records)
    for (const words of [{}, { offset: 0 }, { search: 'needle' }, { search: 'needle', offset: 0 }]) {
      const read = []
      for (let page = { left: 1, cursor: '' }; page.left > 0; read.push(...page.records)) {
        page = (await api(broker, 'records', { name: 'random', cursor: page.cursor, ...words })).json
      }
      const ordered = (all) => all.toSorted((a, b) => a.partition - b.partition).map((it) => it.key.text ?? it.key)
      const wanted = records.filter((it) => it.value.includes(words.search ?? ''))
      assert.deepEqual(
        ordered(read),
        ordered('offset' in words ? wanted : wanted.toReversed()),
        `WEIR_CONSOLE_SEED=${seed} ${JSON.stringify(words)}`,
      )
    }
    return `seed ${seed}`
  },

  async values() {
    const broker = await shared()
    const long = `${'x'.repeat(50_000)}the end`
    const values = [
      '{"z":12345678901234567890,"1":[],"z":1.0}',
      { base64: 'AAH/QQ==' },
      null,
      '',
      long,
      '['.repeat(2048) + ']'.repeat(2048),
    ]
    await broker.weir(['topic', 'create', 'values'])
    await broker.produce(
      'values',
      values.map((value) => ({ value, headers: [{ name: 'trace', value: 'abc' }] })),
    )
    await visit(broker, { refused: [400, 404] }, async ({ page, open, sees, lists }) => {
      await open('topics/values?from=oldest')
      await lists('details:nth-child(-n + 4) summary > :last-child', [
        '{"z": 12345678901234567890, "1": [], "z": 1.0}',
        'hex00 01 ff 41 ',
        'null',
        'empty',
      ])
      await page.locator('summary').nth(4).click()
      await lists('pre', [long])
      await lists('.headers td', ['trace', 'abc'])
      await open('topics/values/records/0/1')
      await sees(/^000000 +00 01 ff 41 +···A$/, 'pre')
      await open('topics/values/records/0/5')
      await sees('4.0 KiB')
      await open('topics/values/records/0/6')
      await sees('has no record at offset 6')
      await open('topics/values?partition=3')
      await sees('Partition 3 does not exist: the topic has 1')

      const fields = [{ name: 'item', type: 'string' }]
      const registered = await fetch(`${broker.origin}/subjects/framed-value/versions`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ schema: JSON.stringify({ type: 'record', name: 'Sale', fields }) }),
      })
      assert.equal((await registered.json()).id, 1)
      await broker.weir(['topic', 'create', 'framed'])
      await broker.produce('framed', [{ value: '\0\0\0\0\x01\x06tea' }])
      await open('topics/framed?from=oldest')
      await lists('summary > :last-child', ['schema 1{"item": "tea"}'])
    })
  },

  async tail() {
    const broker = await shared()
    await broker.weir(['topic', 'create', 'events', '--partitions', '2'])
    await visit(broker, {}, async ({ page, open, sees, lists }) => {
      await open('topics/events')
      await sees('No records')
      await page.getByRole('button', { name: 'Live' }).click()
      await sees('Waiting for records')
      await broker.produce('events', [{ key: 'first', value: 'a', partition: 0 }])
      await lists(KEYS, ['first'])
      await broker.produce('events', [{ key: 'second', value: 'b', partition: 1 }])
      await lists(KEYS, ['second', 'first'])
      await broker.produce(
        'events',
        range(1000, (number) => ({ key: `flood-${number}`, value: 'c', partition: 0 })),
      )
      await sees('flood-999', 'details:first-child')
      await sees('skipped to keep up')
    })
  },

  async groups() {
    const broker = await shared()
    await broker.commit('quick', 'jobs', 10)
    await broker.weir(['group', 'reset', 'workers', '--share', '--topic', 'jobs', '--to-earliest', '--execute'])
    const member = spawn(WEIR, ['consume', 'jobs', '--group', 'quick', '-b', broker.kafka], { stdio: 'ignore' })
    await visit(broker, { refused: [404] }, async ({ page, open, sees, lists }) => {
      await open('groups')
      await sees(/^billing300/, 'tbody tr:first-child')
      await open('topics/jobs/groups')
      await lists('tbody td:nth-child(-n + 2)', ['workers', '10', 'slow', '6', 'quick', '0'])
      await page.getByRole('link', { name: 'quick' }).click()
      await lists('.tiles dd', ['0', 'caught up', 'Stable', '1'])
      await open('groups/slow')
      await sees('6 records behind', '.chart')
      await until('a point stays', async () => (await api(broker, 'group', { name: 'slow' })).json.history?.length > 1)
      await broker.produce(
        'jobs',
        range(94, () => ({ value: 'more' })),
      )
      await sees('100 records behind', '.chart')
      await sees('growing', '.tiles')
      await until('the first point is read', async () => {
        await page.locator('.chart').press('ArrowLeft')
        return (await page.locator('.chart').textContent()).includes(': 6 records behind')
      })
      await page.locator('.chart').blur()
      await sees('100 records behind', '.chart')
      await page.locator('.chart').hover({ position: { x: 60, y: 90 } })
      await sees(': 6 records behind', '.chart')
      await page.getByTitle('Show records from this offset').click()
      await sees(/^4$/, 'details:first-child summary > :nth-child(3)')
    }).finally(() => member.kill())
  },

  async tables() {
    await visit(await shared(), { refused: [400] }, async ({ page, open, sees, lists }) => {
      await open('tables')
      await page.getByRole('link', { name: 'users' }).click()
      await sees('Rows 120')
      await lists('th', ['Key', 'city', 'age'])
      await page.getByLabel('Where').fill("city = 'Oslo' and age >= 18")
      await page.getByLabel('Order').fill('age desc')
      await page.getByRole('button', { name: 'Explain' }).click()
      await sees('looks up city', '.plan')
      await lists(
        'td:nth-child(3)',
        range(50, (number) => String(118 - 2 * number)),
      )
      await page.getByRole('button', { name: 'Count all' }).click()
      await sees('51 total')
      await page.getByRole('link', { name: 'Next' }).click()
      await lists('td', ['user-018', 'Oslo', '18'])
      await page.getByRole('button', { name: 'user-018' }).click()
      await sees('Revision 0:18')
      await page.getByLabel('Where').fill('city = ')
      await page.getByRole('button', { name: 'Run' }).click()
      await sees(/\w/, '[role=alert]')
      await open('tables/orders')
      await sees('is not a table')
    })
  },

  async keyboard() {
    await visit(await shared(), { colorScheme: 'light' }, async ({ page, open, sees, lists }) => {
      const press = async (...keys) => {
        for (const key of keys) await page.keyboard.press(key)
      }
      await open('')
      await sees('Nodes alive')
      await press('g', 't')
      await sees('Topics', 'h1:focus')
      await press('/', ...'orders')
      await lists(ROW, ['orders'])
      await press('ArrowDown', 'Enter')
      await sees('order-2999')
      await press('/', ...'tee', 'Enter')
      await lists(KEYS, ['order-2007', 'order-1007', 'order-7'])
      await press('Escape', 'j', 'j', 'j', 'k', 'Enter')
      await sees('"id": 1007', 'pre')
      await press('l')
      await sees('Following new records')
      await press('?')
      await sees('live tail', 'dialog')
      await press('Escape', 'g', 'b')
      await sees('users', ROW)
      await press('Tab', ...'users')
      await lists(ROW, ['users'])
      await press('Escape', 'j', 'Enter')
      await sees('Rows 120')
      await press('/', ...'age = 5', 'Enter')
      await lists('td', ['user-005', 'Rome', '5'])
      const ground = () => page.evaluate(() => getComputedStyle(document.documentElement).backgroundColor)
      const light = await ground()
      await page.emulateMedia({ colorScheme: 'dark' })
      assert.notEqual(await ground(), light)
      await page.locator('#theme').press('Enter')
      await page.reload()
      assert.equal(await ground(), light)
    })
  },

  async narrow() {
    await visit(await shared(), { viewport: { width: 400, height: 800 } }, async ({ page, open, sees }) => {
      const views = {
        cluster: 'billing',
        topics: /\d topics/,
        'topics/orders': 'order-2999',
        groups: 'audit',
        'groups/billing': 'behind',
        'tables/users': 'user-000',
      }
      for (const [address, words] of Object.entries(views)) {
        await open(address)
        await sees(words)
        assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${address} is wider than the screen`)
      }
    })
  },
}
