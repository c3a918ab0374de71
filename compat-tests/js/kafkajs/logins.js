// kafkajs logs in over TLS. harness/logins.py says what a check is.

import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import kafkajs from 'kafkajs'
import { PATIENCE_MS, equal, eventually } from '../common/checks.js'

const RECORDS = 20

export function registerLogins(checks, file) {
  for (const line of readFileSync(file, 'utf8').trimEnd().split('\n')) {
    const [name, address, mechanism, user, secret, authority, topic, outcome] = line.split('\t')
    checks.add(name, () => check(client(address, mechanism, user, secret, authority), topic, outcome))
  }
}

function client(address, mechanism, username, secret, authority) {
  const own = mechanism ? {} : { cert: readFileSync(`${secret}.crt`), key: readFileSync(`${secret}.key`) }
  const sasl = { mechanism: mechanism.toLowerCase(), username, password: secret, oauthBearerProvider: async () => ({ value: secret }) }
  return new kafkajs.Kafka({
    brokers: [address], ssl: { ca: readFileSync(authority), ...own }, sasl: mechanism ? sasl : undefined,
    connectionTimeout: PATIENCE_MS, authenticationTimeout: PATIENCE_MS, logLevel: kafkajs.logLevel.NOTHING,
  })
}

async function check(kafka, topic, outcome) {
  const groupId = `${topic}-${randomUUID()}`
  const values = Array.from({ length: RECORDS }, (_, number) => `${groupId} ${number}`)
  const producer = kafka.producer()
  try {
    await producer.connect()
  } catch (problem) {
    if (outcome !== 'refused' || problem.name !== 'KafkaJSSASLAuthenticationError') throw problem
    return problem.message
  }
  equal(outcome, 'accepted', 'the login')
  await producer.send({ topic, messages: values.map(value => ({ value })) })
  await producer.disconnect()
  const found = []
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 100 })
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  await consumer.run({
    eachBatch: async ({ batch }) => {
      found.push(...batch.messages.map(message => String(message.value)).filter(value => value.startsWith(groupId)))
    },
  })
  await eventually('all records are read', () => found.length >= RECORDS)
  await consumer.disconnect()
  equal(values, found, 'the records')
  return `${RECORDS} records`
}
