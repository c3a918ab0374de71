// Column types, a view's table page, and the SQL page.

import assert from 'node:assert/strict'
import { Broker, using } from './brokers.js'
import { api, visit } from './browser.js'
import { assertText, register } from './data.js'
import { MARKUP, range, shared } from './views.js'

const quoted = (name) => `"${name.replaceAll('"', '""')}"`
const fitsScreen = (page) => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth)

async function run(page, query) {
  await page.getByLabel('Query').fill(query)
  await page.getByLabel('Query').press('Control+Enter')
}

export const checks = {
  async column_types() {
    await using([Broker.start('typed')], async (broker) => {
      const columns = `id bigint primary key, total numeric(12,2) not null, placed_at timestamptz, ${quoted(MARKUP)} text[]`
      await broker.weir(['kv', 'create', 'sales', '--columns', columns])
      const sale = (id) => ({ key: `${id}`, value: `{"note":"gift","id":${id},"total":${id}.50,"placed_at":"2026-03-01T12:00:00Z"}` })
      await broker.produce('sales', range(5, sale))
      await broker.weir(['view', 'create', 'recent', '--from', 'sales'])
      await broker.weir(['topic', 'create', 'visits'])
      await visit(broker, {}, async ({ page, open, sees, lists, shoot }) => {
        await open('tables/sales')
        await lists('th', ['Key', 'idbigint', 'totalnumeric(12,2)', 'placed_attimestamptz', `${MARKUP}text[]`, 'note'])
        assert.equal(await page.locator('#view-state').count(), 0)
        await assertText(page)
        await page.getByRole('link', { name: 'Columns' }).click()
        await lists('td:last-child', ['primary key', 'not null', '', ''])
        await assertText(page)
        await shoot('columns')
        await open('tables/recent')
        await lists('#view-state b', ['sales', 'Running', '0', '0 s'])
        await shoot('view-table')
        await page.setViewportSize({ width: 400, height: 800 })
        assert(await fitsScreen(page))
        await shoot('view-table-narrow')
        await open('topics/visits/columns')
        await sees('weir kv columns visits --suggest')
        const fields = [{ name: 'day', type: { type: 'int', logicalType: 'date' } }]
        await register(broker, 'visits-value', { schema: JSON.stringify({ type: 'record', name: 'Visit', fields }) })
        await sees('Derived from the schemas')
        await lists('td:nth-child(-n + 2)', ['day', 'date'])
        await broker.weir(['kv', 'columns', 'visits', '--set', 'page text'])
        await lists('td:nth-child(-n + 2)', ['day', 'date', 'page', 'text'])
      })
    })
  },

  /** Checks what the binary offers: results, or the advice to build it with SQL. */
  async sql_queries() {
    const broker = await shared()
    const hasSql = (await api(broker, 'sql', { query: 'select 1' })).status !== 501
    await visit(broker, { refused: [400, 501] }, async ({ page, open, sees, lists, shoot }) => {
      await open('tables/users')
      await page.getByRole('link', { name: 'Open in SQL' }).click()
      await sees('SQL', 'h1')
      await page.getByRole('button', { name: 'Run' }).click()
      if (!hasSql) return sees('built without SQL', '[role=alert]')
      await sees('100 rows', '[role=status]')
      await run(page, 'select city, count(*), 9007199254740993 as big, 1.50 as exact, null as nothing\nfrom users group by 1 order by 1')
      await lists('tbody tr:first-child td', ['Oslo', '60', '9007199254740993', '1.50', 'NULL'])
      await shoot('sql')
      await run(page, "select repeat('x', 100) from generate_series(1, 100000000)")
      await sees(/^1,000 rows.*has more rows/, '[role=status]')
      await run(page, 'delete from users')
      await sees('read-only', '[role=alert]')
      await run(page, `select ${quoted(MARKUP)} from users`)
      await sees('<img src=x', '[role=alert]')
      await assertText(page)
      await shoot('sql-error')
    })
    return hasSql ? 'with SQL' : 'without SQL'
  },

  /** The responses are mocked, so that this also runs on a binary without SQL. */
  async sql_page() {
    const [queries, json] = [[], { columns: [{ name: MARKUP, type: 'text' }], rows: [[MARKUP]], warnings: [MARKUP], is_cut: false }]
    await visit(await shared(), {}, async ({ page, open, sees, lists, shoot }) => {
      await page.route('**/api/sql?*', (route) => {
        queries.push(new URL(route.request().url()).searchParams.get('query'))
        if (queries.at(-1) !== 'slow') route.fulfill({ json })
      })
      await open(`sql?query=${encodeURIComponent(MARKUP)}`)
      assert.equal(await page.getByLabel('Query').inputValue(), MARKUP)
      await page.getByLabel('Query').clear()
      await page.keyboard.type('gt jkl/?+')
      await page.keyboard.press('Control+Enter')
      await lists('main :is(.warning, th, td) bdi', [MARKUP, MARKUP, MARKUP])
      assert.deepEqual(queries, ['gt jkl/?+'], 'a link runs no query, and typing triggers no shortcut')
      await assertText(page)
      await page.setViewportSize({ width: 400, height: 800 })
      await page.emulateMedia({ colorScheme: 'dark' })
      assert(await fitsScreen(page))
      await shoot('sql-narrow')
      await run(page, 'slow')
      await Promise.all([page.waitForEvent('requestfailed'), page.getByRole('button', { name: 'Cancel' }).click()])
      await sees('Canceled')
      await run(page, 'x'.repeat(30_000))
      await sees('too long', '[role=alert]')
    })
  },
}
