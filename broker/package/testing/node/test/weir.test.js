'use strict'

/** The package with a real broker and a real client, by node:test. */

const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const { after, test } = require('node:test')
const { setTimeout: sleep } = require('node:timers/promises')
const { Kafka, logLevel } = require('kafkajs')
const { startWeir } = require('weir-testing')

const weir = startWeir({ until: after, settings: { 'num.partitions': 3 } })

test('a record comes back', async () => {
  const kafka = new Kafka({ brokers: [weir.bootstrapServers], logLevel: logLevel.NOTHING })
  const producer = kafka.producer()
  await producer.connect()
  await producer.send({ topic: 'orders', messages: [{ value: 'hello' }] })
  await producer.disconnect()
  const consumer = kafka.consumer({ groupId: 'test' })
  await consumer.connect()
  await consumer.subscribe({ topic: 'orders', fromBeginning: true })
  const value = await new Promise((resolve) => {
    consumer.run({ eachMessage: async ({ message }) => resolve(message.value.toString()) })
  })
  await consumer.disconnect()
  assert.equal(value, 'hello')
  const admin = kafka.admin()
  await admin.connect()
  const { topics } = await admin.fetchTopicMetadata({ topics: ['orders'] })
  await admin.disconnect()
  assert.equal(topics[0].partitions.length, 3)
})

test('a start that fails shows the log', () => {
  assert.throws(() => startWeir({ settings: { 'num.partitions': 'many' } }), /exited.*num\.partitions/s)
})

test('a missing binary is named', () => {
  assert.throws(() => startWeir({ binary: '/no/such/weir' }), /no\/such\/weir/)
  assert.throws(() => startWeir({ binary: __filename }), /cannot start/)
})

test('a stopped broker is gone, and its log is not', async () => {
  const other = startWeir()
  assert.notEqual(other.bootstrapServers, weir.bootstrapServers)
  await other.stop()
  await other.stop()
  assert(!runs(other.pid))
  assert.match(other.log(), /^weir ready /m)
})

test('the broker goes with a killed test', async () => {
  const program = "console.log(require('weir-testing').startWeir().pid); setInterval(() => {}, 1000)"
  const killed = spawn(process.execPath, ['-e', program], { cwd: __dirname, stdio: ['ignore', 'pipe', 'inherit'] })
  const [line] = await once(killed.stdout, 'data')
  killed.kill('SIGKILL')
  const broker = Number(line)
  assert(broker > 0)
  const deadline = Date.now() + 10_000
  while (runs(broker)) {
    assert(Date.now() < deadline, 'it still runs')
    await sleep(10)
  }
})

test('a broker keeps no program from ending', async () => {
  const program = spawn(process.execPath, ['-e', "require('weir-testing').startWeir()"], { cwd: __dirname })
  const [status] = await once(program, 'exit')
  assert.equal(status, 0)
})

function runs(pid) {
  try {
    return !fs.readFileSync(`/proc/${pid}/stat`, 'latin1').includes(') Z ')
  } catch {
    return false
  }
}
