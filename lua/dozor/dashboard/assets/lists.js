// lists.js - the views that list processes by resource use, events, and log lines.

import { h } from './dom.js'
import { bytes, list, number, plural, short } from './format.js'
import { resource, state } from './data.js'
import { empty, hashOf, loading, nodeMark, whyLink } from './parts.js'
import { axis, lane, newest, periodButtons } from './overview.js'

const BY = { mailbox: 'mailbox', memory: 'memory', cpu: 'CPU', handled: 'messages/s', restarts: 'restarts' }

const ranking = resource('processes', 4000)
const log = resource('log', 3000)

const STEP = 15 // the number of rows added per frame
let drawn = 0, drawnIn = null

/** Returns how many of `count` rows to draw. Each frame adds a few, because hundreds at once would block the page. */
function gradually(count, render) {
  drawn = Math.min(count, drawn + STEP)
  if (drawn < count) render()
  return drawn
}

/** Begins a list from its first rows, unless it is the one that was drawn last. */
export function enter(hash) {
  if (hash !== drawnIn) drawn = 0
  drawnIn = hash
}

function score(by, info) {
  if (by === 'memory') return bytes(info.score)
  return by === 'cpu' ? `${info.score} %` : number(info.score)
}

function processRow(by, info, most) {
  const name = by === 'restarts' ? info.path : info.child || info.name || info.behavior || 'a process'
  const target = by === 'restarts' ? info.path : info.pid
  return h('tr', { key: String(target) },
    h('td', { class: 'score' }, h('span', { class: 'amount', style: { width: `${Math.round(100 * info.score / Math.max(1, most))}%` } }), h('span', {}, score(by, info))),
    h('td', { class: 'name' }, whyLink(target, h('b', {}, name), by !== 'restarts' && h('small', {}, info.pid))),
    h('td', { class: 'text' }, by === 'restarts' ? info.reason : info.status),
    h('td', {}, nodeMark(info.node_id), short(info.node_id)))
}

export function processes(route, render) {
  const by = Object.hasOwn(BY, route.processes) ? route.processes : 'mailbox'
  const reply = ranking.get({ by }).reply
  const found = list(reply?.list)
  return h('section', { key: 'processes', class: 'wide' },
    h('div', { class: 'bar-of-buttons', role: 'group', 'aria-label': 'rank by' },
      Object.keys(BY).map(key => h('button', { 'aria-pressed': String(key === by), onclick: () => { location.hash = hashOf({ processes: key }) } }, BY[key]))),
    ranking.fault && !reply ? empty(ranking.fault) : !reply ? loading() : found.length === 0 ? empty(by === 'cpu' ? 'No process is using the CPU right now.' : 'No processes.')
      : h('table', { class: 'ranking' },
        h('thead', {}, h('tr', {}, h('th', {}, BY[by]), h('th', {}, by === 'restarts' ? 'child' : 'process'), h('th', {}, by === 'restarts' ? 'last reason' : 'status'), h('th', {}, 'node'))),
        h('tbody', {}, found.slice(0, gradually(found.length, render)).map(info => processRow(by, info, found[0].score)))))
}

/** Returns the node whose chart counts the row. A node_up or node_down counts for its subject, not for the observer. */
const placeOf = row => row.type.startsWith('node_') ? row.subject : row.node

const lanes = () => h('div', { class: 'lanes' }, periodButtons(),
  list(state.now.nodes).map(node => lane(state.events.filter(row => placeOf(row) === node.name), 'count', node.name, 'info', count => plural(count, 'event'))),
  axis())

export function events(_, render) {
  return h('section', { key: 'events', class: 'wide' },
    !state.events ? loading() : state.events.length === 0 ? empty('No events in the last 24 hours.') : [lanes(), h('ol', { class: 'events all' }, newest(gradually(Math.min(500, state.events.length), render)))])
}

const LEVEL = /\b(ERROR|WARN|error|warn)\b/

export function logView(route, render) {
  log.get({ of: route.log })
  const lines = list(log.reply?.lines)
  const seen = new Map()
  for (const entry of lines) { // stable keys let a new line be added without redrawing the others
    const text = entry.node + entry.line
    seen.set(text, (seen.get(text) || 0) + 1)
    entry.key = `${seen.get(text)} ${text}`
  }
  const several = list(state.now?.nodes).length > 1
  return h('section', { key: 'log', class: 'wide' },
    h('label', { class: 'search' }, 'Lines containing ', h('input', { type: 'search', key: route.log, value: route.log, placeholder: 'child, process, trace or text',
      onchange: event => { location.hash = hashOf({ log: event.target.value.trim() }) } })),
    log.fault && !log.reply ? empty(log.fault) : !log.reply ? loading() : lines.length === 0 ? empty('No matching log lines.')
      : h('ol', { class: 'log', tabindex: 0 }, lines.slice(-gradually(lines.length, render)).map(entry => {
        const level = LEVEL.exec(entry.line)?.[0].toLowerCase()
        return h('li', { key: entry.key, class: level || '' }, several && h('span', { class: 'on' }, nodeMark(entry.node), short(entry.node)), h('code', {}, entry.line))
      }).reverse()))
}
