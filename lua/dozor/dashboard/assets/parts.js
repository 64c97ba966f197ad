// parts.js - components that the views share: status icons, bars and virtualized lists.

import { h } from './dom.js'
import { clock, list, number, plural, rootOf, short } from './format.js'
import { changed, isCurrent, state } from './data.js'

/** The colour class and SVG path of each icon. The shapes differ too, so that no state is shown by colour alone. */
const SIGNS = {
  fine: ['ok', 'M3 8.5l3.2 3.2L13 4.8'],
  bad: ['bad', 'M4 4l8 8M12 4l-8 8'],
  warn: ['warn', 'M8 3.5v5.5M8 12v.5'],
  turn: ['warn', 'M12.5 8A4.5 4.5 0 1 1 8 3.5h3M9 1.2l2.4 2.3L9 5.8'],
  again: ['info', 'M12.5 8A4.5 4.5 0 1 1 8 3.5h3M9 1.2l2.4 2.3L9 5.8'],
  wait: ['warn', 'M8 4v4l2.5 2M8 1.8a6.2 6.2 0 1 0 0 12.4A6.2 6.2 0 0 0 8 1.8'],
  clock: ['info', 'M8 4v4l2.5 2M8 1.8a6.2 6.2 0 1 0 0 12.4A6.2 6.2 0 0 0 8 1.8'],
  stop: ['dim', 'M4.5 4.5h7v7h-7z'],
  sleep: ['dim', 'M13 9.8A5.4 5.4 0 0 1 6.2 3 5.4 5.4 0 1 0 13 9.8z'],
  move: ['info', 'M2.5 8h10M9 4.5L12.5 8 9 11.5'],
  note: ['info', 'M8 7.5v4.5M8 4v.5'],
  start: ['ok', 'M5 3.5v9l7-4.5z'],
  hand: ['info', 'M8 2.2a2.3 2.3 0 1 0 0 4.6 2.3 2.3 0 0 0 0-4.6M3.2 13.8c0-5.4 9.6-5.4 9.6 0']
}
const OF_STATE = {
  healthy: 'fine', degraded: 'warn', down: 'bad',
  up: 'fine', suspect: 'warn', draining: 'move', silent: 'warn', lost: 'bad',
  note: 'note', restarted: 'again',
  done: 'fine', failed: 'bad', stuck: 'turn', waiting: 'clock', paused: 'stop', cancelled: 'stop', blocked: 'wait', signal: 'move', 'not started': 'sleep',
  running: 'fine', starting: 'start', restarting: 'turn', stopping: 'stop', stopped: 'stop', pending: 'wait',
  sleeping: 'sleep', absent: 'sleep', failing: 'bad', missing: 'wait', unreachable: 'bad', unknown: 'warn', gone: 'bad',
  node_up: 'fine', node_down: 'bad', supervisor_started: 'start', supervisor_stopped: 'stop', child_started: 'start', child_stopped: 'stop',
  child_restarted: 'turn', child_migrated: 'move', child_pending: 'wait', process_crashed: 'bad', mailbox_overflow: 'warn',
  child_overloaded: 'warn',
  long_turn: 'warn', worker_stuck: 'bad', store_unavailable: 'bad', operator: 'hand'
}

/** Nothing is green while the data is old. */
function signOf(status) {
  const known = SIGNS[Object.hasOwn(OF_STATE, status) ? OF_STATE[status] : 'warn']
  return known[0] === 'ok' && !isCurrent() ? ['dim', 'M4 8h8'] : known
}

export function sign(status) {
  const [kind, path] = signOf(status)
  return h('svg', { class: `sign ${kind}`, viewBox: '0 0 16 16', 'aria-hidden': 'true' }, h('path', { d: path }))
}

export const pill = status => h('span', { class: `pill ${signOf(status)[0]}` }, status)

/** The problems of `path`, and those of anything below it. Both lists begin with the worst. */
export const problemsOf = path => list(state.now.problems).filter(problem => problem.path === path || list(problem.children).includes(path))
export const problemsBelow = path => list(state.now.problems).filter(problem => problem.path?.startsWith(`${path}/`))
export const isSerious = problem => problem.severity !== 'info'

export const problemNote = ({ severity, code, cause }) => h('small', { class: `note ${severity}`, title: cause }, h('b', {}, `${code}:`), ` ${cause}`)

export const crashNote = (crash, whose = '') => h('small', { class: 'note crash', title: crash.reason },
  `last crash ${clock(crash.at)}${whose}: ${crash.reason}`)

/**
 * Returns the status to show. A failed or stuck workflow is shown as such, even if its process is still
 * running.
 */
export const statusOf = child => child.workflow ? `workflow ${child.workflow}` : child.status

/** How often a child has restarted, and how often its members have crashed. Each item is false if there is nothing to say. */
export const mishaps = ({ status, restarts, member_crashes }) => [restarts > 0 && `restarted ${plural(restarts, 'time')}${status ? '' : ' recently'}`,
  member_crashes > 0 && `${plural(member_crashes, 'crash', 'crashes')} of members`]

/** The icon of a child. Only one that has no problem, no crash and no restart gets a tick. */
export function childSign(path, { status, restarts, last_crash, workflow }) {
  const [worst] = problemsOf(path)
  if (workflow) return sign(workflow)
  if (worst && isSerious(worst)) return sign(worst.severity)
  if (status && status !== 'running') return sign(status)
  return sign(restarts > 0 || last_crash ? 'restarted' : worst ? 'note' : 'running')
}

const COLOURS = [1, 2, 3, 4, 5, 6, 7, 8], REMEMBERED = 200

let colours = new Map() // node id -> the index of its colour
try { colours = new Map(JSON.parse(localStorage.colours)) } catch { /* none is saved, or storage is disabled */ }

/** Gives each new node a free colour, in the order of their ids. The browser remembers the colours across reloads. */
export function assignColours() {
  const ids = list(state.now.nodes).map(node => node.id).sort()
  const freeAmong = nodes => COLOURS.find(colour => nodes.every(id => colours.get(id) !== colour))
  for (const id of ids.filter(id => !colours.has(id))) {
    colours.set(id, freeAmong([...colours.keys()]) ?? freeAmong(ids) ?? COLOURS[colours.size % COLOURS.length])
    try { localStorage.colours = JSON.stringify([...colours].slice(-REMEMBERED)) } catch { /* storage is disabled */ }
  }
}

export const colourOf = node => colours.get(node) ?? COLOURS.at(-1)

export const nodeMark = node => h('span', { class: `mark c${colourOf(node)}`, 'aria-hidden': 'true' })

/** A stacked bar that shows each node's share of `total`. */
export function shareBar(byNode, total) {
  const nodes = Object.keys(byNode || {}).sort()
  const label = nodes.map(node => `${short(node)} ${number(byNode[node])}`).join(', ')
  return h('span', { class: 'bar', role: 'img', 'aria-label': label, title: label },
    nodes.map(node => h('span', { key: node, class: `c${colourOf(node)}`, style: { 'flex-grow': byNode[node] / Math.max(1, total) } })))
}

/** The URL fragment of a route. Its first key names the view, and is kept even if its value is empty. */
export const hashOf = route => `#${new URLSearchParams(Object.entries(route).filter(([, value], i) => value || i === 0))}`.replace(/=$/, '')

export const link = (route, props, ...inside) => h('a', { ...props, href: hashOf(route) }, inside)

/** A link to `target`. An entity and its supervisor have pages, and anything else opens in the panel. */
export function whyLink(target, ...inside) {
  const hasPage = list(state.now.work).some(entry => entry.has_entities && entry.path === rootOf(target))
  const view = hasPage && ['supervisor', 'entity'][target.split('/').length - 1] || 'why'
  return link({ [view]: target }, { class: 'why' }, inside)
}

export const traceLink = id => link({ log: id }, { class: 'trace', title: `the log lines of trace ${id}` }, `trace ${id.slice(0, 8)}`)

export const card = (title, ...inside) => h('section', { key: title, 'aria-label': title }, h('h2', {}, title), h('div', { class: 'card' }, inside))

/** A table row. On a phone the table has no head, so each cell but the first carries its column's name. */
export const tableRow = (key, heads, cells) => h('tr', { key }, cells.map((cell, i) => h('td', { 'data-head': i > 0 && heads[i] }, cell)))

/** Remembers the cursors of the pages that lead to the current one. A new `subject` begins at its first page. */
export function pager() {
  let cursors = [], shown = null, pressed = null
  const button = (label, next) => h('button', { key: label, disabled: !next, 'data-default': label === pressed, onclick() {
    cursors = next
    pressed = label
    changed()
  } }, label)
  return {
    cursor(subject) {
      if (subject !== shown) [cursors, pressed] = [[], null]
      shown = subject
      return cursors.at(-1)
    },
    /** Both buttons are disabled while a page loads, so that the focus waits for the one that was pressed. */
    buttons({ reply, fault }, back, forth) {
      const after = reply?.after, isLoading = !reply && !fault
      return (after || cursors.length > 0 || isLoading && pressed) && h('div', { key: 'pager', class: 'pager', role: 'group', tabindex: -1 },
        button(back, !isLoading && cursors.length > 0 && cursors.slice(0, -1)), button(forth, after && [...cursors, after]))
    }
  }
}

export const empty = text => h('p', { class: 'empty' }, text)
export const loading = () => h('div', { class: 'loading', role: 'status', 'aria-label': 'loading' }, h('span', {}), h('span', {}), h('span', {}))

// ------------------------------------------------------------------------------------------------------------ long lists --

const ROW = 44, SHOWN = 9
const tops = new Map()

/** A list of `count` rows that renders only the visible ones. `rowsOf(first, last)` returns them; indexes start at 0. */
export function longList(key, count, rowsOf, render) {
  const scrolled = tops.get(key) // a recreated list starts at the top
  const top = Math.min(scrolled?.element.isConnected ? scrolled.top : 0, Math.max(0, count - SHOWN) * ROW)
  const first = Math.max(0, Math.floor(top / ROW) - 4), last = Math.min(count - 1, first + SHOWN + 8)
  const onscroll = event => {
    tops.set(key, { element: event.target, top: event.target.scrollTop })
    render()
  }
  return h('div', { key, class: 'long', tabindex: 0, role: 'list', 'aria-label': plural(count, 'child', 'children'), onscroll,
    style: { height: `${Math.min(count, SHOWN) * ROW + 2}px` } },
  h('div', { class: 'all', style: { height: `${count * ROW}px` } },
    count > 0 && h('div', { class: 'part', style: { transform: `translateY(${first * ROW}px)` } }, rowsOf(first, last))))
}
