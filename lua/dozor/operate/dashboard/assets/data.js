// data.js - the page's data: the cluster's state is asked for again and again, events arrive by
// themselves.

import { list, plural } from './format.js'

const POLL_MS = 3000      // between two questions for the whole state
const SOON_MS = 700      // after an event
const HIDDEN_MS = 15000  // the same while nobody sees the page
const PULSE_MS = 10000   // between two questions for the last day
const CALM_MS = 15000    // the same for children, while nothing seems to change
const PATIENCE_MS = 6000 // then a question has failed
const MOST_EVENTS = 1000
const PAGE = 100         // children asked for at once

export const state = {
  now: null,          // the last answer
  receivedAt: 0,           // when that was
  fault: null,        // why there is no newer one
  live: false,        // do events arrive?
  events: null,       // rows of the time line, the newest last
  pulse: [],          // the worst of each quarter of an hour on each node
  fresh: 0,           // so many of them came while the page was open
  children: new Map() // pid of a supervisor -> { status, pages: Map(from -> rows), asked: Set }
}

let changed = () => {}
/** `fn` runs after each change. */
export const onChange = fn => { changed = fn }

/** Moves the key from the address into this origin's storage, which other ports of the host cannot read. */
function takeKey() {
  const given = /[?&]key=([^&]*)/.exec(location.search)?.[1] // percent-encoded, as the node accepts it
  try {
    if (!given) return localStorage.getItem('key') ?? ''
    localStorage.setItem('key', given)
    history.replaceState(null, '', location.pathname + location.hash)
  } catch { /* without storage it stays in the address */ }
  return given ?? ''
}
const key = takeKey()

async function call(path, options) {
  let response
  try {
    response = await fetch(path, { signal: AbortSignal.timeout(PATIENCE_MS), headers: { authorization: `Bearer ${key}` }, ...options })
  } catch (error) {
    throw new Error(error.name === 'TimeoutError' ? 'the node is not responding' : 'the node cannot be reached')
  }
  if (response.ok) return response.json()
  throw new Error(response.status === 403 ? (await response.text()).trim() : `the node responded with ${response.status} ${response.statusText}`)
}

const queryString = params => new URLSearchParams(Object.entries(params).filter(([, value]) => value !== undefined && value !== '')).toString()

export const query = (name, params = {}) => call(`query/${name}?${queryString(params)}`)
export const act = (action, to) => call(`do/${action}?${queryString({ to })}`, { method: 'POST', signal: undefined }) // it takes its time

// ---------------------------------------------------------------------------------------------------------- the whole state --

let timer, refreshing = false, again = false, pulseRequestedAt = 0

async function renewPulse() {
  if (state.pulse.length > 0 && Date.now() - pulseRequestedAt < PULSE_MS) return
  pulseRequestedAt = Date.now()
  try {
    state.pulse = list((await query('pulse')).slots)
    changed()
  } catch { /* asked for again with a later state */ }
}

export async function refresh() {
  if (refreshing) {
    again = true
    return
  }
  refreshing = true
  clearTimeout(timer)
  try {
    state.now = await query('now')
    state.receivedAt = Date.now()
    state.fault = null
    renewChildren()
    renewPulse()
  } catch (error) {
    state.fault = error.message
  }
  refreshing = false
  changed()
  timer = setTimeout(refresh, again ? SOON_MS : document.hidden ? HIDDEN_MS : POLL_MS)
  again = false
}

/** Something has happened: many things may happen at once. */
function refreshSoon() {
  if (refreshing) again = true
  if (refreshing || document.hidden) return
  clearTimeout(timer)
  timer = setTimeout(refresh, Math.max(0, Math.min(SOON_MS, state.receivedAt + SOON_MS - Date.now())))
}
document.addEventListener('visibilitychange', () => { if (!document.hidden) refresh() })

// ------------------------------------------------------------------------------------------------------------------ events --

let retry_ms = 500

async function loadEvents() {
  try {
    state.events = joined([], list((await query('events')).rows))
    state.fresh = 0
    changed()
  } catch { /* the next connection asks again */ }
}

const MANY = /^[\d,]+ children /

/** Does the row go on with what `last` told of several children? `c-7 moved from box-2 to box-1` does with `12 children moved from box-2`. */
function goesOn(last, row) {
  if (!last || last.count === 1 || last.type !== row.type) return false
  const supervisor = row.count === 1 && row.path ? row.path.replace(/\/[^/]*$/, '') : row.subject
  return last.subject === supervisor && row.text.replace(MANY, '').startsWith(last.text.replace(MANY, ''))
}

/** The reason in `restart 3 on box-1: killed` and in `restarted 2 times: killed`. */
const causeOf = row => /^restart.*?: (.*)/.exec(row.text)?.[1]

/** Thousands of children that start or move are told in many parts, and so is a crash loop: each becomes one row. */
function joined(events, rows) {
  const all = events.slice()
  for (const row of rows) {
    const last = all.at(-1)
    if (goesOn(last, row)) {
      const count = last.count + row.count
      all[all.length - 1] = { ...last, at: row.at, count, text: `${plural(count, 'child', 'children')} ${last.text.replace(MANY, '')}` }
    } else if (row.type === 'child_restarted' && last?.type === row.type && last.subject === row.subject && causeOf(last) && causeOf(last) === causeOf(row)) {
      const count = last.count + row.count
      all[all.length - 1] = { ...last, at: row.at, count, path: row.subject, text: `restarted ${plural(count, 'time')}: ${causeOf(row)}` }
    } else {
      all.push(row)
    }
  }
  return all
}

function take(rows) {
  const before = state.events || []
  const all = joined(before, rows)
  state.fresh += all.length - before.length
  state.events = all.slice(-MOST_EVENTS)
  changed()
  refreshSoon()
}

/** Events that were missed without a connection are asked for when there is one again. */
export function follow() {
  const socket = new WebSocket(new URL(`live?key=${key}`, location.href.replace(/^http/, 'ws').replace(/#.*/, '')))
  socket.onopen = () => {
    state.live = true
    retry_ms = 500
    loadEvents()
    refresh()
  }
  socket.onmessage = message => take(list(JSON.parse(message.data)))
  socket.onclose = () => {
    state.live = false
    changed()
    setTimeout(follow, retry_ms)
    retry_ms = Math.min(retry_ms * 2, 5000)
  }
}

// ---------------------------------------------------------------------------------------------------------------- children --

async function loadPage(pid, known, from) {
  if (known.loading.has(from)) return
  known.loading.add(from)
  try {
    const response = await query('children', { of: pid, from, limit: PAGE, status: known.status })
    known.pages.set(from, list(response.children))
  } catch { // shown as missing; asked for again with the next state
    known.mark = null
    if (!known.pages.has(from)) known.pages.set(from, [])
  }
  known.loading.delete(from)
  changed()
}

/** The children from `first` to `last` of a supervisor: undefined where they are still on their way. */
export function childrenOf(pid, status, first, last) {
  let known = state.children.get(pid)
  if (!known || known.status !== status) {
    known = { status, pages: new Map(), loading: new Set(), seen: [1, 1] }
    state.children.set(pid, known)
  }
  known.seen = [first, last]
  known.drawn = true
  const found = []
  for (let i = first; i <= last; i++) {
    const from = Math.floor(i / PAGE) * PAGE + 1
    if (!known.pages.has(from)) loadPage(pid, known, from)
    found.push(known.pages.get(from)?.[i - from + 1])
  }
  return found
}

export const forgetChildren = pid => state.children.delete(pid)

/** Only what is in sight stays, and is asked for again when something has changed: the last of 100,000 take 15 ms to find. */
function renewChildren() {
  for (const [pid, known] of state.children) {
    if (!known.drawn) {
      forgetChildren(pid)
      continue
    }
    known.drawn = false
    const tree = list(state.now.supervisors).find(one => one.pid === pid)
    const mark = JSON.stringify([tree?.by_status, tree?.by_node, tree?.restarts, state.events?.at(-1)?.at, Math.floor(Date.now() / CALM_MS)])
    if (mark === known.mark) continue
    known.mark = mark
    const [first, last] = known.seen
    for (const from of known.pages.keys()) {
      if (from + PAGE > first && from <= last + 1) loadPage(pid, known, from)
      else known.pages.delete(from)
    }
  }
}
