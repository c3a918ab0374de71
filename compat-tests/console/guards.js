// What the console does not do: run users' data, answer other pages, show data where it should not.

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { writeFileSync, mkdirSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Broker, DIRECTORY, WEIR, run, until, using } from './brokers.js'
import { api, get, visit } from './browser.js'
import { KEYS, MARKUP, ROW, range, shared } from './views.js'

const RULES = { 'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer' }
/** Each kind of question, about what `secured` has. */
const QUESTIONS = {
  cluster: {},
  topics: {},
  groups: {},
  topic: { name: 'secret' },
  group: { name: 'spies' },
  records: { name: 'secret' },
  record: { name: 'secret', partition: 0, offset: 0 },
  rows: { name: 'secret' },
  columns: { name: 'secret' },
  view: { name: 'secret' },
  sql: { query: 'select * from secret' },
  subjects: {},
  subject: { name: 'secret-value' },
}

/** A broker with TLS and logins, whose admin listener has them, too. */
async function secured(name, settings) {
  const file = (own) => join(DIRECTORY, name, own)
  mkdirSync(file(''), { recursive: true })
  await run('openssl', [
    'req',
    '-x509',
    '-newkey',
    'ec',
    '-pkeyopt',
    'ec_paramgen_curve:P-256',
    '-nodes',
    '-subj',
    '/CN=localhost',
    '-addext',
    'subjectAltName=IP:127.0.0.1',
    '-addext',
    'basicConstraints=CA:FALSE',
    '-keyout',
    file('key.pem'),
    '-out',
    file('certificate.pem'),
  ])
  writeFileSync(file('broker.pem'), readFileSync(file('key.pem'), 'utf8') + readFileSync(file('certificate.pem'), 'utf8'))
  writeFileSync(file('password'), 'admins-password')
  writeFileSync(
    file('admin.properties'),
    `security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=${file('certificate.pem')}
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="admins-password";
`,
  )
  const broker = await Broker.start(
    name,
    {
      listeners: 'SASL_SSL://127.0.0.1:0',
      'ssl.keystore.type': 'PEM',
      'ssl.keystore.location': file('broker.pem'),
      'sasl.enabled.mechanisms': 'SCRAM-SHA-512',
      'weir.admin.listener.name': 'SASL_SSL',
      ...settings,
    },
    ['--admin-user', 'admin', '--admin-password-file', file('password')],
  )
  broker.login = ['--command-config', file('admin.properties')]
  return broker
}

async function assertRefused(broker, status, options, questions = Object.keys(QUESTIONS)) {
  for (const what of questions) assert.equal((await api(broker, what, QUESTIONS[what], options)).status, status, what)
}

export const checks = {
  async markup_stays_text() {
    const [broker, group] = [await shared(), `../${MARKUP}?a=b#%`]
    await broker.table('markup')
    await broker.produce('markup', [
      {
        key: MARKUP,
        value: JSON.stringify({ [MARKUP]: MARKUP, ['__proto__']: 'javascript:alert(3)' }),
        headers: [{ name: MARKUP, value: MARKUP }],
      },
    ])
    await broker.commit(group, 'markup', 0)
    await visit(broker, { refused: [400, 404] }, async ({ page, open, sees, lists }) => {
      const isText = async () => assert.equal(await page.locator('main :is(img, script, [onerror], a:not([href^="#/"]))').count(), 0)
      await open(`topics/markup?search=${encodeURIComponent(MARKUP)}`)
      await lists(KEYS, [MARKUP])
      await page.locator('summary').click()
      await lists('.headers td', [MARKUP, MARKUP])
      await isText()
      await open('tables/markup')
      await lists('th, td', ['Key', MARKUP, '__proto__', MARKUP, MARKUP, 'javascript:alert(3)'])
      await isText()
      await open('topics/markup/groups')
      await page.getByRole('link', { name: group }).click()
      await lists('h1', [group])
      await sees('1 record behind')
      await isText()
      for (const address of ['topics/', 'topics?filter=', 'tables/markup?where=', 'topics/markup/records/0/']) {
        await open(address + encodeURIComponent(MARKUP))
        await sees(/./, '.problem, .empty')
        await isText()
      }
      // A link does not put words into a command, or pass its own for one.
      await open(`topics/${encodeURIComponent('x; echo y')}/groups`)
      await lists('pre', ['weir consume TOPIC --group readers'])
      await open(`groups/${encodeURIComponent('x `echo y`')}`)
      await lists('.problem', ["Group 'x `echo y`' does not exist."])
    })
  },

  async other_pages() {
    const broker = await shared()
    for (const path of ['/console/', '/console/main.js', '/console/api/topics', '/console/nothing']) {
      const { headers } = await get(broker, path)
      assert.match(
        headers['content-security-policy'],
        /^default-src 'none'; script-src 'self';.*frame-ancestors 'none'; require-trusted-types-for/,
      )
      assert.equal(headers['x-content-type-options'], 'nosniff')
      assert.equal((await get(broker, path, { headers: { host: 'rebound.example' } })).status, 403)
    }
    for (const headers of [
      { origin: 'https://other.example' },
      { 'sec-fetch-site': 'same-site' },
      { 'x-forwarded-for': '192.0.2.1' },
      { host: 'weir' },
    ]) {
      await assertRefused(broker, 403, { headers })
    }
    // As nginx asks where nothing is set.
    const { hostname, port, host } = new URL(broker.origin)
    const socket = connect(port, hostname)
    socket.write(`GET /console/api/topics HTTP/1.0\r\nHost: ${host}\r\nConnection: close\r\n\r\n`)
    assert.match(await text(socket), /^HTTP\S+ 403.*through a proxy/s)
    await assertRefused(broker, 405, { method: 'POST' })
    assert.equal((await get(broker, '/metrics', { headers: { host: 'any.example' } })).status, 403)
    assert.equal((await api(broker, 'records', { name: '__cluster_metadata' })).status, 404)
  },

  async closed() {
    const unguarded = { listeners: 'SASL_PLAINTEXT://127.0.0.1:0', 'sasl.enabled.mechanisms': 'SCRAM-SHA-512' }
    const starting = [
      Broker.start('logins', unguarded),
      Broker.start('rules', RULES),
      Broker.start('no-http', { 'weir.doors': 'kafka' }),
      Broker.start('off', { 'weir.console': 'off' }),
      Broker.start('on', { ...RULES, 'weir.console': 'on', 'weir.doors': 'kafka' }),
    ]
    await using(starting, async (logins, rules, noHttp, off, on) => {
      for (const broker of [logins, rules, noHttp]) await assertRefused(broker, 403)
      await visit(logins, {}, async ({ open, sees }) => {
        await open('topics')
        await sees('weir.admin.listener.name=NAME')
      })
      await assertRefused(off, 404)
      assert.deepEqual([(await get(off, '/')).status, (await get(off, '/livez')).status], [404, 200])
      assert.match((await api(on, 'sql', QUESTIONS.sql)).json.message, /^SQL is disabled/)
      // Who has no login is User:ANONYMOUS to the rules.
      assert.equal((await api(on, 'topics', {}, { headers: { host: 'weir' } })).status, 200)
      assert.match((await api(on, 'records', { name: 'any' })).json.message, /^User:ANONYMOUS is not allowed to read/)
    })
  },

  async secured() {
    await using([secured('secured', RULES)], async (broker) => {
      const [alice, scraper] = [{ auth: 'alice:alices-password' }, { auth: 'scraper:scrapers-password' }]
      await Promise.all([
        broker.weir(['user', 'add', 'alice'], 'alices-password'),
        broker.weir(['user', 'add', 'scraper'], 'scrapers-password'),
        broker.table('secret'),
        broker.weir(['topic', 'create', 'open']),
      ])
      await Promise.all([
        broker.produce(
          'secret',
          range(7, (number) => ({ key: `spy-${number}`, value: '{}' })),
        ),
        broker.produce('open', [{ key: 'one', value: 'x' }]),
        broker.weir(['acl', 'allow', 'alice', 'read', 'topic:open', 'group:both', 'group:watched']),
        broker.weir(['acl', 'allow', 'scraper', 'describe', 'cluster']),
      ])
      for (const [group, topic] of [
        ['spies', 'secret'],
        ['both', 'secret'],
        ['both', 'open'],
      ])
        await broker.commit(group, topic, 0)

      await assertRefused(broker, 401)
      await assertRefused(broker, 401, { auth: 'alice:wrong' }, ['topics'])
      await assertRefused(broker, 403, alice, ['cluster', 'topic', 'group', 'records', 'record', 'rows', 'columns', 'view', 'subject'])
      assert.match((await api(broker, 'sql', QUESTIONS.sql, alice)).json.message, /does not exist|not allowed|built without SQL/)
      await assertRefused(broker, 403, scraper, ['topic', 'group', 'records', 'record', 'rows', 'subject'])
      assert.equal((await api(broker, 'rows', { name: 'secret', key: 'spy-1' }, alice)).status, 403)
      for (const subject of ['secret-value', 'open-value']) {
        const options = { auth: 'admin:admins-password', method: 'POST', headers: { 'content-type': 'application/json' } }
        assert.equal((await get(broker, `/subjects/${subject}/versions`, options, '{"schema":"\\"string\\""}')).status, 200)
      }
      assert.deepEqual((await api(broker, 'subjects', {}, alice)).json.rows, [{ name: 'open-value' }])
      assert.deepEqual((await api(broker, 'subject', { name: 'open-value' }, alice)).json.versions, [1])
      assert.equal((await api(broker, 'topic', { name: 'open', settings: 1 }, alice)).status, 403)
      assert.deepEqual([(await get(broker, '/metrics', alice)).status, (await get(broker, '/metrics', scraper)).status], [403, 200])
      assert.equal((await api(broker, 'groups', { filter: 'both' }, { auth: 'admin:admins-password' })).json.rows[0].lag, 8)
      for (const [who, what, words] of [
        [alice, 'topics', { internal: 1 }],
        [alice, 'groups'],
        [alice, 'groups', { topic: 'secret' }],
        [alice, 'group', { name: 'both' }],
        [scraper, 'cluster'],
        [scraper, 'topics'],
      ]) {
        const { status, body } = await api(broker, what, words, who)
        assert(status === 200 && !/secret|spies|__consumer|,8\]/.test(body), `${what}: ${body}`)
      }
      await until('the audit log has the refusal', () => /"User:alice".*"what":"Console".*"resource":"Topic:secret"/.test(broker.log()))

      await visit(
        broker,
        { httpCredentials: { username: 'alice', password: 'alices-password' }, refused: [403] },
        async ({ open, sees, lists }) => {
          await open('')
          await lists(ROW, ['open'])
          await sees('alice', '#who')
          await open('groups')
          await lists('tbody td:nth-child(-n + 2)', ['both', '1'])
          await open('topics/open?live=1')
          await lists(KEYS, ['one'])
          await broker.weir(['acl', 'deny', 'alice', 'read', 'topic:open'])
          await broker.produce('open', [{ key: 'two', value: 'x' }])
          await sees("User:alice is not allowed to read the topic 'open'")
          await sees('Live tail stopped')
          await lists(KEYS, ['one'])
        },
      )

      const member = spawn(WEIR, ['consume', 'secret', '--group', 'watched', '-b', broker.kafka, ...broker.login], { stdio: 'ignore' })
      try {
        const members = async (who) => (await api(broker, 'group', { name: 'watched' }, who)).json.members
        await until('the member reads', async () => (await members({ auth: 'admin:admins-password' }))?.[0]?.partitions > 0)
        assert.deepEqual(await members(alice), [])
      } finally {
        member.kill()
      }

      await broker.weir(['topic', 'create', 'large'])
      await Promise.all([
        broker.produce('large', [{ value: 'x'.repeat(500_000) }]),
        broker.weir(['acl', 'allow', 'alice', 'read', 'topic:large']),
        broker.weir(['quota', 'set', 'consumer_byte_rate=1000', '--user', 'alice']),
      ])
      const search = () => api(broker, 'records', { name: 'large', search: 'nothing' }, alice)
      assert.deepEqual([(await search()).status, (await search()).status], [200, 429])
    })
  },
}
