// Asks the broker, once or again and again.

import { query } from './address.js'

/** Between two refreshes of a view, in milliseconds. */
export const REFRESH = 3000

/** Why there is no answer. */
export class Refusal extends Error {
  /**
   * @param {string} message
   * @param {number} status 0 where the broker was not reached
   * @param {number} wait milliseconds until it is worth asking again, if that is known
   */
  constructor(message, status, wait = 0) {
    super(message)
    this.status = status
    this.wait = wait
  }

  /** Whether the same question will get the same answer. To repeat a refused one would fill the audit log. */
  get isFinal() {
    return [400, 401, 403].includes(this.status)
  }
}

/**
 * @param {string} what
 * @param {import('./address.js').Words} words
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export async function ask(what, words, signal) {
  // Not relative to the page, whose address may have a password in it: then nothing could be fetched.
  const address = new URL(`api/${what}${query(words)}`, location.origin + location.pathname)
  let response, text
  try {
    response = await fetch(address, { signal })
    text = await response.text()
  } catch {
    signal?.throwIfAborted()
    throw new Refusal('cannot reach the broker; check that it is running', 0)
  }
  signal?.throwIfAborted()
  if (response.status === 401) throw new Refusal('your login is no longer valid; reload the page', 401)
  const isOurs = response.headers.get('content-type') === 'application/json'
  if (!isOurs) throw new Refusal(`unexpected response ${response.status} ${response.statusText}, not from the console`, response.status)
  const answer = JSON.parse(text)
  if (!response.ok) throw new Refusal(answer.message, response.status, answer.wait_ms ?? 0)
  return answer
}

/**
 * Waits so long, and until the page is looked at; or until the signal.
 * @param {number} milliseconds
 * @param {AbortSignal} signal
 */
export async function pause(milliseconds, signal) {
  const over = new AbortController()
  await new Promise((done) => {
    const until = { signal: over.signal }
    if (signal.aborted) done(null)
    signal.addEventListener('abort', done, until)
    setTimeout(() => (document.hidden ? document.addEventListener('visibilitychange', done, until) : done(null)), milliseconds)
  })
  over.abort()
}

/**
 * Does something now and after each pause, until the signal or a final refusal. `tell` hears how it went each time.
 * @param {() => Promise<unknown>} work
 * @param {(problem: unknown) => void} tell
 * @param {AbortSignal} signal
 */
export async function repeat(work, tell, signal, each = REFRESH) {
  while (!signal.aborted) {
    let wait = each
    try {
      await work()
      tell(null)
    } catch (problem) {
      if (signal.aborted) return
      tell(problem)
      if (!(problem instanceof Refusal) || problem.isFinal) return
      wait = Math.max(problem.wait, REFRESH)
    }
    await pause(wait, signal)
  }
}
