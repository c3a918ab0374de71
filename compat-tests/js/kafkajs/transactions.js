// Transactions. Each check ends with one that commits on all partitions, so a record too many is read before its end.

import kafkajs from 'kafkajs'

import { eventually, isTrue } from '../common/checks.js'
import { byPartition, same } from '../common/lines.js'
import { samples } from '../common/samples.js'
import { codeOf, sendByPartition, toLibrary } from './cluster.js'

// Longer than any run of the checks.
const LONG_TIMEOUT_MS = 900_000
const SHORTEST_TIMEOUT_MS = 2_000
const LONGEST_TIMEOUT_MS = 64_000
// Records of one transaction of the copy loop.
const COPIED = 30
// INVALID_PRODUCER_EPOCH, PRODUCER_FENCED.
const FENCED = [47, 90]

export function registerTransactions(checks, cluster) {
  for (const [name, body] of Object.entries({ timeout, copy, commit_abort: commitAbort, open, fencing })) {
    checks.add(`transaction.${name}`, async () => {
      const producers = []
      const transactor = (topic, id, timeoutMs = LONG_TIMEOUT_MS) => {
        const producer = cluster.kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
          transactionalId: `${topic}-${id}`, transactionTimeout: timeoutMs, idempotent: true, maxInFlightRequests: 1 })
        producers.push(producer)
        return new Transactor(producer, topic)
      }
      try {
        return await body(cluster, transactor)
      } finally {
        await Promise.all(producers.map(producer => producer.disconnect()))
      }
    })
  }
}

// Two producers write among each other to three partitions; each commits once and aborts once.
async function commitAbort(cluster, transactor) {
  const topic = await cluster.topic('commit-abort', 3)
  const [a, b] = [transactor(topic, 'a'), transactor(topic, 'b')]
  const kept = await a.send(samples(3, 30, 1))
  const dropped = await b.send(samples(3, 30, 2))
  kept.push(...await a.send(samples(3, 30, 3)))
  await a.end(true)
  await b.end(false)
  dropped.push(...await a.send(samples(3, 30, 4)))
  kept.push(...await b.send(samples(3, 30, 5)))
  await a.end(false)
  await b.end(true)
  await expect(cluster, topic, [...kept, ...dropped], { readUncommitted: true })
  return expect(cluster, topic, kept)
}

// What is committed behind an open transaction waits for it.
async function open(cluster, transactor) {
  const topic = await cluster.topic('open', 1)
  const [a, b] = [transactor(topic, 'a'), transactor(topic, 'b')]
  const before = await b.send(samples(1, 10, 1))
  await b.end(true)
  const held = [...await a.send(samples(1, 10, 2)), ...await b.send(samples(1, 10, 3))]
  await b.end(true)
  return cluster.withReader(topic, async reader => {
    same(before, await reader.take(before.length))
    await expect(cluster, topic, [...before, ...held], { readUncommitted: true })
    await reader.nothingComes()
    await a.end(true)
    return same(held, await reader.take(held.length))
  })
}

// A second producer with the id aborts what the first has open, and the first can do no more.
async function fencing(cluster, transactor) {
  const topic = await cluster.topic('fencing', 2)
  const [old, next] = [transactor(topic, 'same'), transactor(topic, 'same')]
  await old.send(samples(2, 10, 1))
  const kept = await next.send(samples(2, 10, 2))
  await expectFenced(old)
  await next.end(true)
  return expect(cluster, topic, kept)
}

// The broker aborts a transaction whose time is up, which lets readers go on.
async function timeout(cluster, transactor, ms = SHORTEST_TIMEOUT_MS) {
  const topic = await cluster.topic(`timeout-${ms}`, 1)
  const [slow, other] = [transactor(topic, 'slow', ms), transactor(topic, 'other')]
  try {
    await slow.send(samples(1, 10, 1))
  } catch (problem) {
    // On a busy machine the time is up before the records are written.
    if (ms === LONGEST_TIMEOUT_MS) throw problem
    return timeout(cluster, transactor, 2 * ms)
  }
  const kept = await other.send(samples(1, 10, 2))
  await other.end(true)
  const detail = await expect(cluster, topic, kept)
  await expectFenced(slow)
  return `${detail} after ${ms} ms`
}

// Offsets move with their transaction: the next member reads again what an aborted one had read.
async function copy(cluster, transactor) {
  const [from, to] = [await cluster.topic('copy-from', 1), await cluster.topic('copy-to', 1)]
  const originals = await cluster.send(from, samples(1, 3 * COPIED, 1))
  const copier = transactor(to, 'copier')
  const kept = []
  for (const commits of [true, false, true, true]) {
    await cluster.withReader(from, async member => {
      const [read, end] = [await member.take(COPIED), kept.length + COPIED]
      same(originals.slice(kept.length, end), read)
      const written = await copier.send(read)
      await copier.sendOffset(to, from, end)
      await copier.end(commits)
      if (commits) kept.push(...written)
    }, { groupId: to })
    // kafkajs does not wait for offsets that are pending.
    await eventually(`${kept.length} is committed`, async () => {
      const [{ partitions }] = await cluster.admin.fetchOffsets({ groupId: to, topics: [from] })
      return Number(partitions[0].offset) === kept.length
    })
  }
  return expect(cluster, to, kept)
}

// A reader finds these records first.
function expect(cluster, topic, records, options = {}) {
  const expected = byPartition([...records].sort((one, other) => one.offset - other.offset))
  return cluster.withReader(topic, async reader => same(expected, byPartition(await reader.take(expected.length))), options)
}

async function expectFenced(transactor) {
  const code = await codeOf(() => transactor.end(true))
  isTrue(FENCED.includes(code), `a fenced producer's commit ended with ${code}`)
}

// A producer with a transactional id. A transaction begins with the first record after the last one's end.
class Transactor {
  #producer
  #topic
  #transaction = null

  constructor(producer, topic) {
    this.#producer = producer
    this.#topic = topic
  }

  // Waits for the answers, and returns the records with the offsets that they got.
  async send(records) {
    if (!this.#transaction) {
      await this.#producer.connect()
      this.#transaction = await this.#producer.transaction()
    }
    const answers = await sendByPartition(this.#transaction, { topic: this.#topic, messages: records.map(toLibrary) })
    const offsets = Object.fromEntries(answers.map(({ partition, baseOffset }) => [partition, Number(baseOffset)]))
    return records.map(record => ({ ...record, offset: offsets[record.partition]++ }))
  }

  // Adds an offset of a topic's first partition.
  sendOffset(consumerGroupId, topic, offset) {
    return this.#transaction.sendOffsets({ consumerGroupId,
      topics: [{ topic, partitions: [{ partition: 0, offset: String(offset) }] }] })
  }

  async end(commits) {
    await (commits ? this.#transaction.commit() : this.#transaction.abort())
    this.#transaction = null
  }
}
