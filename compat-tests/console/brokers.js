// Brokers of the checks, and the command line that fills them. They end with this program, whose pipe is their input.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'

export const WEIR = process.env.WEIR_BINARY
export const DIRECTORY = join(process.env.WEIR_COMPAT_DIRECTORY, 'console')
export const PATIENCE = 1000 * Number(process.env.WEIR_COMPAT_PATIENCE)

const QUICK = { 'group.initial.rebalance.delay.ms': 0, 'offsets.topic.num.partitions': 2 }

/** Runs a program to its end; what it has printed. */
export async function run(program, words, input = '') {
  const child = spawn(program, words)
  let [output, errors] = ['', '']
  child.stdout.on('data', (text) => (output += text))
  child.stderr.on('data', (text) => (errors += text))
  child.stdin.on('error', () => {}).end(input)
  const [code] = await once(child, 'close')
  if (code !== 0) throw new Error(`${program} ${words.slice(0, 8).join(' ')}: ${errors}${output}`)
  return output
}

/** Waits until something is so. */
export async function until(what, look) {
  for (const end = Date.now() + PATIENCE; !(await look()); await new Promise((done) => setTimeout(done, 100))) {
    if (Date.now() > end) throw new Error(`not so in time: ${what}`)
  }
}

export class Broker {
  /** What its tools need to log in. */
  login = []

  static async start(name, settings = {}, flags = []) {
    const broker = new Broker()
    mkdirSync(join(DIRECTORY, name), { recursive: true })
    broker.logFile = join(DIRECTORY, name, 'log')
    const all = { listeners: 'PLAINTEXT://127.0.0.1:0', 'weir.admin.listen': '127.0.0.1:0', ...QUICK, ...settings }
    const sets = Object.entries(all).flatMap(([key, value]) => ['--set', `${key}=${value}`])
    const words = ['serve', '--stop-with-stdin', '--data-dir', join(DIRECTORY, name, 'data'), ...sets, ...flags]
    broker.process = spawn(WEIR, words, { stdio: ['pipe', 'pipe', openSync(broker.logFile, 'a')] })
    broker.ended = once(broker.process, 'exit')
    for await (const line of createInterface(broker.process.stdout)) {
      const said = Object.fromEntries(line.split(' ').map((word) => word.split('=')))
      broker.kafka = said.kafka
      broker.origin = `${settings.listeners?.includes('SSL') ? 'https' : 'http'}://127.0.0.1:${said.admin.split(':').pop()}`
      return broker
    }
    throw new Error(`${name} does not start: ${broker.log()}`)
  }

  log() {
    return readFileSync(this.logFile, 'utf8')
  }

  weir(words, input) {
    return run(WEIR, [...words, '-b', this.kafka, ...this.login], input)
  }

  /** Records are objects of `weir produce --input json`, and can name their partition. */
  async produce(topic, records) {
    for (const partition of new Set(records.map((it) => it.partition))) {
      const lines = records.filter((it) => it.partition === partition).map((it) => `${JSON.stringify(it)}\n`)
      await this.weir(['produce', topic, '--input', 'json', ...(partition === undefined ? [] : ['-p', String(partition)])], lines.join(''))
    }
  }

  /** Has a group, which may be new, stand at an offset of each partition. */
  commit(group, topic, offset) {
    return this.weir(['group', 'reset', group, '--topic', topic, '--to-offset', String(offset), '--execute'])
  }

  table(name, ...more) {
    return this.weir(['topic', 'create', name, '--config', 'cleanup.policy=compact', '--config', 'kv.enable=true', ...more])
  }

  async stop() {
    this.process.kill()
    await this.ended
  }
}

/** Does something with brokers, and stops them. */
export async function using(starting, body) {
  const started = await Promise.allSettled(starting)
  const brokers = started.flatMap((it) => it.value ?? [])
  try {
    const failed = started.find((it) => it.status === 'rejected')
    if (failed) throw failed.reason
    return await body(...brokers)
  } finally {
    await Promise.all(brokers.map((broker) => broker.stop()))
  }
}
