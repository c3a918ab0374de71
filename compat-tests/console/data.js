// Rows by key, skipped records, Connect and Debezium envelopes, schemas and materialized views.

import assert from 'node:assert/strict'
import { Broker, using } from './brokers.js'
import { api, visit } from './browser.js'
import { KEYS, MARKUP, ROW, range, shared } from './views.js'

const VALUES = 'summary > :last-child'

export const assertText = async (page) =>
  assert.equal(await page.locator('main :is(img, script, [onerror], a:not([href^="#/"]))').count(), 0)

export async function register(broker, subject, version) {
  const response = await fetch(`${broker.origin}/subjects/${encodeURIComponent(subject)}/versions`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(version),
  })
  assert.equal(response.status, 200, await response.text())
}

export const checks = {
  async row_by_key() {
    const [broker, odd] = [await shared(), ` a/b?${MARKUP}`]
    await broker.table('keyed', '--partitions', '3')
    await broker.table('numbered', '--config', 'kv.key=int')
    await broker.produce('keyed', [
      { key: 'a', value: '{"city":"Oslo","items":[{"sku":"tea"}]}' },
      { key: 'ab', value: '{"city":"Rome"}' },
      { key: odd, value: '{"city":"Bern"}' },
    ])
    await visit(broker, { refused: [400] }, async ({ page, open, sees, lists, shoot }) => {
      const lookUp = async (key) => {
        await page.getByLabel('Key', { exact: true }).fill(key)
        await page.getByRole('button', { name: 'Look up' }).click()
      }
      await open(`tables/keyed?where=${encodeURIComponent("items[].sku like 't%'")}`)
      await lists(ROW, ['a'])
      await shoot('table')
      await page.getByRole('link', { name: 'Row by key' }).click()
      await lookUp('ab')
      await lists('pre', ['ab', '{\n  "city": "Rome"\n}'])
      await shoot('row-by-key')
      await lookUp(odd)
      await lists('pre', [odd, '{\n  "city": "Bern"\n}'])
      await page.reload()
      await sees('Bern', 'pre')
      await lookUp(MARKUP)
      await sees(`No row has the key “${MARKUP}”`)
      await assertText(page)
      await open('tables/numbered/key?key=seven')
      await sees('seven', '[role=alert]')
    })
  },

  async skipped_records() {
    const broker = await shared()
    await broker.table('mixed', '--partitions', '2', '--config', 'kv.invalid=skip')
    // murmur2 assigns the key `a` to partition 0.
    await broker.produce('mixed', [
      ...range(200, (number) => ({ key: `row-${number}`, value: '{}' })),
      { key: MARKUP, value: MARKUP },
      { key: 'deleted', value: null },
      { key: 'a', value: '{"city":"Oslo"}', partition: 1 },
    ])
    await visit(broker, {}, async ({ page, open, sees, shoot }) => {
      await open('tables/mixed')
      await page.getByRole('link', { name: 'Skipped records' }).click()
      await sees('2 found in all 203 offsets')
      await page.locator('summary', { hasText: 'wrong_partition' }).click()
      await sees('belongs in partition 0 under kv.partitioner=murmur2', '.finding')
      await page.locator('summary', { hasText: 'invalid_value' }).click()
      await sees('not a JSON object', '.finding')
      await assertText(page)
      await shoot('skipped')
      await open('tables/users/skipped')
      await sees('No skipped records')
    })
    assert.equal((await api(broker, 'records', { name: 'orders', skipped: 1 })).status, 400)
  },

  async envelopes() {
    const broker = await shared()
    // Longer than the preview of a record.
    const schema = { type: 'struct', fields: range(60, (number) => ({ type: 'string', optional: true, field: `field${number}` })) }
    const connect = (payload) => JSON.stringify({ schema, payload })
    const change = (op, before, after) => ({ before, after, source: { connector: 'postgresql' }, op })
    const values = [
      connect({ note: MARKUP }),
      connect(change('u', { id: 1, city: 'Oslo' }, { id: 1, city: 'Rome' })),
      JSON.stringify(change('d', { id: 1 }, null)),
      '{"schema":"v1","payload":1}',
      '{"op":"c","after":{}}',
    ]
    await broker.weir(['topic', 'create', 'changes'])
    await broker.produce(
      'changes',
      values.map((value) => ({ key: connect({ id: 1 }), value })),
    )
    await visit(broker, {}, async ({ page, open, sees, lists, shoot }) => {
      await open('topics/changes?from=oldest')
      await lists(VALUES, [
        `connect{"note": ${JSON.stringify(MARKUP)}}`,
        'debezium update{"id": 1, "city": "Rome"}',
        'debezium delete{"id": 1}',
        '{"schema": "v1", "payload": 1}',
        '{"op": "c", "after": {}}',
      ])
      await sees(/^{"id": 1}$/, KEYS)
      await assertText(page)
      await page.locator('summary').nth(1).click()
      const unwrapped = ['{\n  "id": 1\n}', '{\n  "id": 1,\n  "city": "Rome"\n}']
      await lists('pre', unwrapped)
      await shoot('envelopes')
      await page.getByRole('button', { name: 'Show raw' }).last().click()
      await sees(/"field59".*"Oslo"/s, 'pre')
      await page.getByRole('button', { name: 'Show unwrapped' }).press('Enter')
      await lists('pre', unwrapped)
    })
  },

  async schemas() {
    await using([Broker.start('schemas')], (broker) =>
      visit(broker, { refused: [404] }, async ({ page, open, sees, lists, shoot }) => {
        await open('schemas')
        await sees('No schemas')
        assert.deepEqual(JSON.parse(await broker.weir(['topic', 'list', '--all', '--output', 'json'])), [], 'browsing created a topic')
        const record = (name, ...fields) => JSON.stringify({ type: 'record', name, fields })
        const [item, odd] = [{ name: 'item', type: 'string' }, `a/b?${MARKUP}`]
        await register(broker, 'sales-value', { schema: record('Sale', item) })
        await register(broker, 'sales-value', { schema: record('Sale', item, { name: 'note', type: 'string', default: MARKUP }) })
        await register(broker, 'pings-value', { schemaType: 'PROTOBUF', schema: 'syntax = "proto3"; message Ping { int64 at = 1; }' })
        const references = [{ name: 'Sale', subject: 'sales-value', version: 1 }]
        await register(broker, odd, { schema: record('Refund', { name: 'sale', type: 'Sale' }), references })
        await lists(ROW, [odd, 'pings-value', 'sales-value'])
        await shoot('subjects')
        await page.getByRole('link', { name: odd }).click()
        await sees('"Refund"', 'pre')
        await assertText(page)
        await shoot('schema')
        await page.getByRole('link', { name: 'sales-value' }).click()
        await lists('.facts b', ['Avro', '1', '2'])
        await page.getByRole('link', { name: 'Version 2' }).click()
        await sees('"note"', 'pre')
        await assertText(page)
        await open('schemas/pings-value')
        await sees('message Ping', 'pre')
        await open('schemas/pings-value?version=9')
        await sees('not found', '[role=alert]')
        await open('schemas?filter=SALES')
        await lists(ROW, ['sales-value'])
      }),
    )
  },

  /** The response is mocked, to show every state at once. */
  async view_states() {
    let views = []
    const view = (name, state, reason, lag_offsets, lag_seconds, skipped) => ({
      name,
      source: 'orders',
      state,
      reason,
      lag_offsets,
      lag_seconds,
      skipped,
    })
    await visit(await shared(), {}, async ({ page, open, sees, lists, shoot }) => {
      await page.route('**/api/views', (route) => route.fulfill({ json: { views } }))
      await open('views')
      await sees('weir view create')
      views = [
        view('orders-now', 'running', null, 0, 0, 0),
        view('sales', 'building', null, 1_200_000, null, 3),
        view('old', 'stopped', `retention passed ${MARKUP}: run \`weir view resume\``, 50, 7300, 0),
      ]
      await lists('tbody tr:first-child td', ['orders-now', 'orders', 'Running', '0', '0 s', '0'])
      await lists('tbody td:nth-child(5)', ['0 s', '–', '2.0 h'])
      await sees(MARKUP, '.reason')
      await assertText(page)
      await shoot('views')
      await page.setViewportSize({ width: 400, height: 800 })
      assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), 'the page is wider than the screen')
      await shoot('views-narrow')
    })
  },
}
