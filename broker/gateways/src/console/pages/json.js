// Reads JSON as text: JSON.parse would round large numbers, drop repeated names and change the order of some.

/** @typedef {{ kind: 'name' | 'string' | 'number' | 'word' | 'sign', text: string, at: number }} Token */

/** The last string of a text that was cut has no end. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"?|[{}[\],:]|[^\s{}[\],:"]+/gs
/** Deeper levels are not indented further. */
const MOST_INDENT = 32

/** @param {string} text */
export function tokens(text) {
  /** @type {Token[]} */
  const all = []
  for (const { 0: token, index: at } of text.matchAll(TOKEN)) {
    if (token === ':' && all.length > 0) all[all.length - 1].kind = 'name'
    const kind = token[0] === '"' ? 'string' : /^[-\d]/.test(token) ? 'number' : /^[a-z]/.test(token) ? 'word' : 'sign'
    all.push({ kind, text: token, at })
  }
  return all
}

/**
 * The tokens, each with the white space that belongs before it: over several lines, or in one.
 * @param {string} text
 * @param {boolean} hasLines
 * @returns {[string, Token][]}
 */
export function spaced(text, hasLines) {
  let [depth, last] = [0, '']
  return tokens(text).map((token) => {
    const [closes, hasOpened] = [token.text === '}' || token.text === ']', last === '{' || last === '[']
    if (closes) depth -= 1
    const breaks = hasLines && (last === ',' || closes !== hasOpened)
    const space = breaks ? `\n${'  '.repeat(Math.min(Math.max(depth, 0), MOST_INDENT))}` : last === ':' || last === ',' ? ' ' : ''
    if (token.text === '{' || token.text === '[') depth += 1
    last = token.text
    return [space, token]
  })
}

/**
 * The fields of an object by name, each value as it was written.
 * @param {string} text
 */
export function fields(text) {
  /** @type {Map<string, string>} */
  const found = new Map()
  let [depth, name, from] = [0, '', -1]
  for (const token of tokens(text)) {
    if (depth === 1 && token.kind === 'name') name = JSON.parse(token.text)
    if (depth === 1 && token.text === ':') from = token.at + 1
    if (depth === 1 && from >= 0 && (token.text === ',' || token.text === '}')) found.set(name, text.slice(from, token.at).trim())
    if (token.text === '{' || token.text === '[') depth += 1
    if (token.text === '}' || token.text === ']') depth -= 1
  }
  return found
}
