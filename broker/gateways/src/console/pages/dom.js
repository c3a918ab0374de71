// Makes elements. Text only ever becomes a text node or the value of an attribute: nothing here, or anywhere, reads markup.

/** @typedef {Node | string | number | null | undefined | false} Child */
/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => void)>} Attributes */

/**
 * An element. An attribute that is a function listens to the event of its name.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} attributes
 * @param {...(Child | Child[])} children
 */
export function h(tag, attributes = {}, ...children) {
  return filled(document.createElement(tag), attributes, children)
}

/**
 * The same within a drawing.
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Attributes} attributes
 * @param {...(Child | Child[])} children
 */
export function svg(tag, attributes = {}, ...children) {
  return filled(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children)
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {(Child | Child[])[]} children
 */
function filled(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element.addEventListener(name, value)
    else if (value !== false && value != null) element.setAttribute(name, value === true ? '' : String(value))
  }
  for (const child of children.flat()) {
    if (child !== false && child != null) element.append(child instanceof Node ? child : String(child))
  }
  return element
}

/**
 * Gives an element other children.
 * @param {Element} element
 * @param {...(Child | Child[])} children
 */
export function fill(element, ...children) {
  element.replaceChildren()
  filled(element, {}, children)
}

/**
 * The same by changing only what differs, so that focus, selection and scrolling outlive a refresh. Listeners are not brought over.
 * @param {Element} element
 * @param {...(Child | Child[])} children
 */
export function update(element, ...children) {
  const focused = element.contains(document.activeElement) ? document.activeElement : null
  const target = focused?.getAttribute('href')
  align(element, h('div', {}, ...children))
  if (target && document.activeElement?.getAttribute('href') !== target) {
    // Its row has moved.
    const links = [...element.querySelectorAll('a')]
    links.find((link) => link.getAttribute('href') === target)?.focus({ preventScroll: true })
  }
}

/**
 * @param {Element} element
 * @param {Element} wanted
 */
function align(element, wanted) {
  const [olds, news] = [[...element.childNodes], [...wanted.childNodes]]
  news.forEach((child, place) => {
    const old = olds[place]
    if (!old) element.append(child)
    else if (old.isEqualNode(child)) return
    else if (old instanceof Element && child instanceof Element && old.tagName === child.tagName) {
      for (const name of old.getAttributeNames()) if (!child.hasAttribute(name)) old.removeAttribute(name)
      for (const { name, value } of child.attributes) old.setAttribute(name, value)
      align(old, child)
    } else old.replaceWith(child)
  })
  for (const old of olds.slice(news.length)) old.remove()
}

/**
 * An element of index.html.
 * @param {string} id
 */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id))
}
