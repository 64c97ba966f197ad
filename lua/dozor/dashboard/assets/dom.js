// dom.js - a minimal virtual DOM. Rendering changes only the nodes that differ from their descriptions, so
// focus, selection and scrolling survive each update.

const SVG = new Set(['svg', 'path', 'rect', 'line', 'text', 'g', 'title'])

// The characters with which a client's text could reorder or hide the text around it, as in core/base/utf8.h.
const CONTROLS = /[\0-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g

const BYTES = /[\u{10ff80}-\u{10ffff}]/gu // these stand for bytes that are not UTF-8; see bytes.lua

const MOST_CHARACTERS = 100000 // of one text; the node cuts the values of entities much shorter

const cut = text => text.length > MOST_CHARACTERS ? `${text.slice(0, MOST_CHARACTERS)}...` : text
const printable = text => cut(String(text)).replace(CONTROLS, c => `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`)
  .replace(BYTES, c => `\\x${c.codePointAt(0).toString(16).slice(-2)}`)

/** Describes an element. `key` identifies it among its siblings, `style` is an object, and `on...` are event handlers. */
export function h(tag, props, ...children) {
  const flat = children.flat(Infinity).filter(child => child !== null && child !== undefined && child !== false && child !== '')
  return { tag, props: props || {}, children: flat }
}

function setProperty(element, name, value, before) {
  if (name === 'key' || value === before) return
  if (name === 'href' && value !== undefined && !value.startsWith('#')) throw new Error('a link must stay within the page')
  if (name.startsWith('on') || name === 'value' || name === 'ref') {
    element[name] = value ?? null
  } else if (name === 'style') {
    for (const key in value) if (!before || before[key] !== value[key]) element.style.setProperty(key, value[key])
  } else if (value === undefined || value === null || value === false) {
    element.removeAttribute(name)
  } else {
    element.setAttribute(name, value === true ? '' : printable(value))
  }
}

function create(item, inSvg) {
  if (typeof item !== 'object') return document.createTextNode('')
  const svg = SVG.has(item.tag) && (inSvg || item.tag === 'svg')
  const element = svg ? document.createElementNS('http://www.w3.org/2000/svg', item.tag) : document.createElement(item.tag)
  element.described = { props: {} }
  return element
}

function update(node, item) {
  if (typeof item !== 'object') {
    const text = printable(item)
    if (node.data !== text) node.data = text
    return
  }
  const before = node.described.props
  for (const name in before) if (!(name in item.props)) setProperty(node, name, undefined, before[name])
  for (const name in item.props) setProperty(node, name, item.props[name], before[name])
  node.described = item
  if (!item.props.foreign) show(node, item.children)
}

const isAlike = (node, item) => typeof item !== 'object' ? node.nodeType === 3
  : node.described !== undefined && node.described.tag === item.tag && node.described.props.key === item.props.key

/** Updates the children of `parent` to match the descriptions. */
function show(parent, items) {
  const keyed = new Map()
  for (const node of parent.childNodes) if (node.described?.props.key !== undefined) keyed.set(node.described.props.key, node)
  let next = parent.firstChild
  for (const item of items) {
    const key = typeof item === 'object' ? item.props.key : undefined
    let node = key !== undefined ? keyed.get(key) : next
    if (!node || !isAlike(node, item)) node = create(item, parent.namespaceURI?.endsWith('svg'))
    if (node === next) next = next.nextSibling
    else parent.insertBefore(node, next)
    update(node, item)
  }
  while (next) {
    const gone = next
    next = next.nextSibling
    gone.remove()
  }
}

/**
 * Like `show`, but restores the focus of an element that was moved. If a button of a group is removed or disabled, the focus
 * goes to the group's `data-default` or its first button, and waits on the group itself while none is enabled.
 */
export function showKeepingFocus(parent, items) {
  const focused = document.activeElement, group = focused.closest('[role=group][tabindex]')
  show(parent, items)
  const isUsable = focused.isConnected && !focused.disabled && focused !== group
  const next = isUsable ? focused : group?.querySelector('[data-default]:enabled') ?? group?.querySelector('button:enabled') ?? group
  if (next !== document.activeElement) next?.focus({ preventScroll: true })
}
