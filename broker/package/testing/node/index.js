'use strict'

/**
 * Starts and stops a broker for tests.
 *
 * The broker stops when its standard input closes. This process holds the other end, so the broker goes with it, however it
 * ends. What the broker prints goes to a file without a name, which nobody has to read or remove.
 */

const { spawn } = require('node:child_process')
const { randomUUID } = require('node:crypto')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')

/** Put there when a package is made for one platform. */
const CARRIED = path.join(__dirname, 'binary', 'weir')
/** Until a broker that was told to stop is killed. */
const STOP_MS = 10_000

/** A broker that runs; made by startWeir. */
class Weir {
  #child
  #output
  #lastLog

  constructor(child, output, ready) {
    this.#child = child
    this.#output = output
    this.bootstrapServers = ready.kafka
    this.adminUrl = `http://${ready.admin}`
  }

  get pid() {
    return this.#child.pid
  }

  log() {
    return this.#lastLog ?? read(this.#output)
  }

  async stop() {
    await end(this.#child)
    if (this.#lastLog === undefined) {
      this.#lastLog = read(this.#output)
      fs.closeSync(this.#output)
    }
  }
}

function startWeir({ settings = {}, binary, timeoutMs = 30_000, until } = {}) {
  const command = findBinary(binary)
  const set = Object.entries(settings).flatMap(([name, value]) => ['--set', `${name}=${value}`])
  const output = openUnnamed()
  let child
  try {
    // In a session of its own: Ctrl-C ends the tests, whose last steps may still need the broker.
    const options = { stdio: ['pipe', output, output], detached: true }
    child = spawn(command, ['serve', '--ephemeral', '--stop-with-stdin', ...set], options)
    child.on('error', () => {}) // told below, by the missing number of the process
    if (child.pid === undefined) {
      throw new Error(`cannot start ${command}: check that it is an executable for this platform`)
    }
    const ready = waitUntilReady(child.pid, output, timeoutMs)
    // The broker keeps no test from ending.
    child.unref()
    child.stdin.unref()
    const weir = new Weir(child, output, ready)
    until?.(() => weir.stop())
    return weir
  } catch (error) {
    // One that never began has no number, and a signal to it reaches others: those of this process's own group.
    if (child?.pid !== undefined) {
      child.kill('SIGKILL')
    }
    fs.closeSync(output)
    throw error
  }
}

/** The one asked for, WEIR_BIN, the one in this package, or the one on PATH. */
function findBinary(binary) {
  for (const [source, file] of [['binary', binary], ['WEIR_BIN', process.env.WEIR_BIN]]) {
    if (file) {
      if (!isFile(file)) {
        throw new Error(`${source} is ${JSON.stringify(file)}, which does not exist`)
      }
      return path.resolve(file)
    }
  }
  if (isFile(CARRIED)) {
    if ((fs.statSync(CARRIED).mode & 0o100) === 0) {
      fs.chmodSync(CARRIED, 0o755) // some installers drop the mode
    }
    return CARRIED
  }
  const folders = (process.env.PATH ?? '').split(path.delimiter).filter(Boolean)
  const found = folders.map((folder) => path.join(folder, 'weir')).find(isFile)
  if (found) {
    return found
  }
  throw new Error(
    'the broker\'s binary `weir` is not on PATH, and this package was built without it: install Weir, ' +
      'or set WEIR_BIN to the path of the binary',
  )
}

function isFile(file) {
  return fs.statSync(file, { throwIfNoEntry: false })?.isFile() ?? false
}

function openUnnamed() {
  const name = path.join(os.tmpdir(), `weir-log-${randomUUID()}`)
  const file = fs.openSync(name, 'wx+', 0o600)
  fs.unlinkSync(name)
  return file
}

/** Without a turn of the event loop, so that a broker can be started where nothing can be awaited. */
function waitUntilReady(pid, output, timeoutMs) {
  const deadline = performance.now() + timeoutMs
  const pause = new Int32Array(new SharedArrayBuffer(4))
  for (;;) {
    const hasEnded = isGone(pid)
    const text = read(output)
    const line = /^weir ready .*(?=\n)/m.exec(text)
    if (line) {
      return Object.fromEntries(line[0].split(' ').map((word) => word.split(/=(.*)/s, 2)))
    }
    if (hasEnded) {
      throw new Error(`weir exited during startup:\n${text}`)
    }
    if (performance.now() > deadline) {
      throw new Error(`weir is not ready after ${timeoutMs} ms:\n${text}`)
    }
    Atomics.wait(pause, 0, 0, 1)
  }
}

/** Whether a child has ended; the event that says so needs a turn of the event loop. */
function isGone(pid) {
  try {
    return / [ZX] /.test(fs.readFileSync(`/proc/${pid}/stat`, 'latin1').replace(/.*\)/s, ''))
  } catch {
    return true
  }
}

function read(file) {
  const content = Buffer.alloc(fs.fstatSync(file).size)
  // At a position of its own: the broker writes at the file's.
  return content.toString('utf8', 0, fs.readSync(file, content, 0, content.length, 0))
}

async function end(child) {
  if (child.exitCode !== null || child.signalCode !== null) {
    return
  }
  child.ref()
  const ended = once(child, 'exit')
  child.kill('SIGTERM')
  const late = setTimeout(() => child.kill('SIGKILL'), STOP_MS)
  await ended
  clearTimeout(late)
}

module.exports = { startWeir }
