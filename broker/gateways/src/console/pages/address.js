// Addresses. All that a view shows stands behind the #, so it can be shared, and works behind any path of a proxy.

/** @typedef {Record<string, string | number | boolean | null | undefined>} Words */
/** @typedef {{ path: string[], words: Record<string, string | undefined> }} Address */

/** Where the browser is. @returns {Address} */
export function here() {
  const [path, ...query] = location.hash.slice(1).split('?')
  return { path: path.split('/').filter(Boolean).map(decoded), words: Object.fromEntries(new URLSearchParams(query.join('?'))) }
}

/** @param {string} part */
function decoded(part) {
  try {
    return decodeURIComponent(part)
  } catch {
    return part
  }
}

/**
 * Words as they stand behind a ?, without those that say nothing.
 * @param {Words} words
 */
export function query(words) {
  const said = Object.entries(words).filter(([, value]) => value != null && value !== '' && value !== false)
  const text = new URLSearchParams(said.map(([name, value]) => [name, value === true ? '1' : String(value)])).toString()
  return text && `?${text}`
}

/**
 * The address of a view. It begins with #/ whatever the names are.
 * @param {(string | number)[]} path
 * @param {Words} words
 */
export function to(path, words = {}) {
  return `#/${path.map(encodeURIComponent).join('/')}${query(words)}`
}

/**
 * This address with some words changed.
 * @param {Words} words
 */
export function changed(words) {
  const now = here()
  return to(now.path, { ...now.words, ...words })
}

/**
 * Goes to an address, also if it is this one.
 * @param {string} address
 */
export function go(address) {
  if (address === location.hash) dispatchEvent(new HashChangeEvent('hashchange'))
  else location.hash = address
}
