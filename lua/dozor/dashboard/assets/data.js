// data.js - the page's data. The cluster's state is polled, and events arrive over a WebSocket.

import { list, plural } from './format.js'

const POLL_MS = 3000     // the interval between polls of the cluster's state
const SOON_MS = 700      // the interval after an event
const HIDDEN_MS = 15000  // the interval while the page is hidden
const PULSE_MS = 10000   // the interval between polls of the probe results
const CALM_MS = 5000     // the interval between reloads of children whose supervisor looks unchanged
const TIMEOUT_MS = 6000  // the timeout of a query
const LIVE_MS = 10000    // data that is older than this is not live
const TOGETHER_MS = 5000 // supervisors that start within this time of each other share a row
const SCAN_MS = 35000    // the timeout of a query that may have to read all records
const SCAN_PAUSE = 10    // the pause after such a query is at least this many times as long as the query
const RATE_MS = 20000    // the period of a supervisor's rate
const MOST_EVENTS = 1000
const MOST_SEEN = 2000   // the number of supervisors that the page remembers
const PAGE = 100         // the number of children per query

export const state = {
  now: null,          // the cluster's state, from the last successful poll
  receivedAt: 0,      // when `now` was received
  fault: null,        // the Error of the last poll, if it failed; `isRefusal` is set if the key was not accepted
  live: false,        // true while the WebSocket is connected, and `events` is complete
  events: null,       // the rows of the timeline, newest last
  period: 'hour',     // what the charts cover: 'hour' or 'day'
  selected: '',       // the path that was last opened in the panel; its subtree is always loaded
  pulse: [],          // each node's worst probe results for each bar of a chart
  routine: { since: Date.now(), starts: 0, sleeps: 0, exits: 0 }, // the events that are counted instead of listed
  fresh: 0,           // how many rows of `events` arrived over the WebSocket
  seen: new Map(),    // path -> the last listing of a supervisor, which is kept after the supervisor has gone
  children: new Map() // pid of a supervisor -> { path, status, pages: Map(from -> { rows, receivedAt }), loading: Set }
}

export let changed = () => {}
/** Sets the function that is called after each change of `state`. */
export const onChange = fn => { changed = fn }

/**
 * Sets or removes the URL's parameter `access`, which says what rights this tab's access key has. Every link
 * of the page inherits the parameter. When a link is opened in a new tab, that tab uses the parameter to
 * choose a saved key that has no more rights than this tab's key.
 */
function markAccess(access) {
  const search = access ? `?access=${access}` : ''
  if (location.search !== search) history.replaceState(null, '', location.pathname + search + location.hash)
}

const slotOf = access => access ? `key-${access}` : 'key'

/**
 * Moves the access key from the URL into the tab's own storage. If neither the URL nor the tab's storage has
 * a key, uses a key that `rememberKey` has saved. The URL's parameter `access` selects which saved key is
 * used.
 */
function takeKey() {
  const given = /[?&]key=([^&]*)/.exec(location.search)?.[1] // percent-encoded, as the node accepts it
  try {
    const own = given || sessionStorage.getItem('key') || localStorage.getItem(slotOf(new URLSearchParams(location.search).get('access'))) || ''
    sessionStorage.setItem('key', own)
    if (given) markAccess('none') // until the node has accepted the key
    return own
  } catch { // without storage, the key stays in the URL
    return given ?? ''
  }
}
let isKeyNew = /[?&]key=/.test(location.search)
const key = takeKey()

/**
 * Saves the access key that came in the URL, so that new tabs can use it. Called once the node has accepted
 * the key. The key is safe from pages on other ports of the same host, which cannot read this origin's
 * storage.
 */
function rememberKey() {
  const access = state.now.is_read_only && 'read'
  try {
    if (isKeyNew) for (const slot of [slotOf(), slotOf(access)]) localStorage.setItem(slot, key)
    if (sessionStorage.getItem('key')) markAccess(access)
  } catch { /* storage is disabled */ }
  isKeyNew = false
}

async function call(path, options) {
  let response
  try {
    response = await fetch(path, { signal: AbortSignal.timeout(TIMEOUT_MS), headers: { authorization: `Bearer ${key}` }, ...options })
  } catch (error) {
    throw new Error(error.name === 'TimeoutError' ? 'the node is not responding' : 'the node cannot be reached')
  }
  if (response.ok) return response.json()
  if (response.status === 403) throw Object.assign(new Error((await response.text()).trim()), { isRefusal: true })
  throw new Error(`the node responded with ${response.status} ${response.statusText}`)
}

const queryString = params => new URLSearchParams(Object.entries(params).filter(([, value]) => value !== undefined && value !== '')).toString()

const query = (name, params = {}, options = {}) => call(`query/${name}?${queryString(params)}`, options)
export const act = (action, params) => call(`do/${action}?${queryString(params)}`, { method: 'POST', signal: undefined }) // no timeout

// --------------------------------------------------------------------------------------------------------------- resources --

const resources = []
const shownPages = new Set() // the pages of children that the views have used since `dropUnused`

/**
 * A query whose `reply` or `fault` a view needs. It runs when `get` is called with new parameters, and then every `ms`.
 * Without `ms`, it may scan the store, so a slow one is repeated less often.
 */
export function resource(name, ms) {
  const self = { params: null, reply: null, receivedAt: 0, fault: null, timer: 0, loads: 0, isUsed: false }
  self.reload = async () => {
    clearTimeout(self.timer)
    const load = ++self.loads, began = Date.now()
    if (!self.params) return
    const outcome = await query(name, self.params, ms ? {} : { signal: AbortSignal.timeout(SCAN_MS) })
      .then(reply => ({ reply, receivedAt: Date.now(), fault: null }), error => ({ fault: error.message }))
    if (load !== self.loads) return
    Object.assign(self, outcome)
    const pause_ms = ms ?? Math.max(POLL_MS, SCAN_PAUSE * (Date.now() - began))
    self.timer = setTimeout(self.reload, Math.max(pause_ms, document.hidden ? HIDDEN_MS : 0))
    changed()
  }
  self.get = params => {
    self.isUsed = true
    if (JSON.stringify(params) !== JSON.stringify(self.params)) Object.assign(self, { params, reply: null, fault: null }).reload()
    return self
  }
  resources.push(self)
  return self
}

/** Stops the resources that have not been used since the last call. */
export function dropUnused() {
  shownPages.clear()
  for (const one of resources) {
    if (!one.isUsed && one.params) Object.assign(one, { params: null }).reload()
    one.isUsed = false
  }
}

export const reloadAll = () => resources.forEach(one => one.reload())

const isOld = ({ fault, receivedAt }) => Boolean(fault) || Date.now() - receivedAt > LIVE_MS

/** Whether `state.now` is the present state of the cluster. Otherwise no view may show anything as healthy. */
export const isCurrent = () => !isOld(state)

/** If the page shows anything that is not live, returns when the oldest such data was received. Call it after the views. */
export function oldSince() {
  const times = [state, ...shownPages, ...resources.filter(one => one.isUsed && one.reply)].filter(isOld).map(one => one.receivedAt)
  return times.length > 0 ? Math.min(...times) : null
}

// ---------------------------------------------------------------------------------------------------------- the whole state --

let timer, refreshing = false, again = false, pulseRequestedAt = 0

async function renewPulse() {
  if (state.pulse.length > 0 && Date.now() - pulseRequestedAt < PULSE_MS) return
  pulseRequestedAt = Date.now()
  try {
    state.pulse = list((await query('pulse', { period: state.period })).slots)
    changed()
  } catch { /* retried after the next poll */ }
}

let samples = []

/** Sets each supervisor's `work.rate` from the earlier polls. The counts are comparable only if the same nodes have replied. */
function addRates(now) {
  const trees = list(now.supervisors), nodes = list(now.nodes).filter(node => node.uptime_ms).map(node => node.id).join()
  samples = samples.filter(sample => sample.nodes === nodes && now.time - sample.time <= RATE_MS)
  for (const { path, work } of trees) {
    const base = samples.find(sample => sample.finished.get(path) <= work.finished && now.time - sample.time >= SOON_MS)
    work.rate = base && (work.finished - base.finished.get(path)) * 1000 / (now.time - base.time)
  }
  samples.push({ time: now.time, nodes, finished: new Map(trees.map(tree => [tree.path, tree.work.finished])) })
  return now
}

/**
 * Remembers the supervisors that the page has listed, so that the search can still find their children after
 * a node is lost. The other nodes do not know the children of a lost node's supervisors.
 */
function rememberTrees() {
  for (const tree of list(state.now.supervisors)) {
    state.seen.delete(tree.path) // so that the oldest comes first
    state.seen.set(tree.path, tree)
  }
  for (const path of [...state.seen.keys()].slice(0, -MOST_SEEN)) state.seen.delete(path)
}

export async function refresh() {
  if (refreshing) {
    again = true
    return
  }
  refreshing = true
  clearTimeout(timer)
  try {
    state.now = addRates(await query('now', { period: state.period, selected: state.selected }))
    if (state.fault) reloadAll()
    state.receivedAt = Date.now()
    state.fault = null
    rememberKey()
    rememberTrees()
    renewChildren()
    renewPulse()
  } catch (error) {
    state.fault = error
    again ||= !error.isRefusal && !document.hidden
  }
  refreshing = false
  changed()
  timer = setTimeout(refresh, again ? SOON_MS : document.hidden ? HIDDEN_MS : POLL_MS)
  again = false
}

export function setPeriod(period) {
  state.period = period
  pulseRequestedAt = 0
  changed()
  refresh()
}

/** Schedules an early poll after an event. A burst of events causes at most one poll per SOON_MS. */
function refreshSoon() {
  if (refreshing) again = true
  if (refreshing || document.hidden) return
  clearTimeout(timer)
  timer = setTimeout(refresh, Math.max(0, Math.min(SOON_MS, state.receivedAt + SOON_MS - Date.now())))
}

document.addEventListener('visibilitychange', () => {
  if (document.hidden) return
  changed() // the data may have become old meanwhile
  refresh()
  reloadAll()
})

// ------------------------------------------------------------------------------------------------------------------ events --

let retry_ms = 500

async function loadEvents(socket) {
  try {
    state.events = joined([], list((await query('events')).rows))
    state.fresh = 0
    state.live = socket.readyState === WebSocket.OPEN
    retry_ms = 500
    changed()
  } catch {
    socket.close() // the next connection tries again
  }
}

/** Appends rows to the events. If a mass move or a crash loop spans several batches, the node sends its row again with the totals. */
function joined(events, rows) {
  const all = events.slice()
  for (const row of rows) {
    const last = all.at(-1), isAlike = last?.type === row.type
    if (isAlike && row.is_continued && last.since === row.since) {
      all[all.length - 1] = { ...row, id: last.id }
    } else if (isAlike && row.type === 'supervisor_started' && row.at - last.at < TOGETHER_MS) {
      const paths = (last.paths ?? new Set([last.subject])).add(row.subject)
      all[all.length - 1] = { ...last, at: row.at, count: last.count + 1, paths, subject: paths.size > 1 ? plural(paths.size, 'supervisor') : row.subject }
    } else {
      all.push(row)
    }
  }
  return all
}

function take({ rows, starts, sleeps, exits }) {
  state.routine.starts += starts
  state.routine.sleeps += sleeps
  state.routine.exits += exits
  if (list(rows).length === 0) return // the next poll shows the counts
  const before = state.events || []
  const all = joined(before, list(rows))
  state.fresh += all.length - before.length
  state.events = all.slice(-MOST_EVENTS)
  changed()
  refreshSoon()
}

/** Opens the WebSocket for live events. Each new connection reloads the history, so that no event is missed. */
export function follow() {
  const socket = new WebSocket(new URL(`live?key=${key}`, location.href.replace(/^http/, 'ws').replace(/#.*/, '')))
  socket.onopen = () => {
    loadEvents(socket)
    refresh()
  }
  socket.onmessage = message => take(JSON.parse(message.data))
  socket.onclose = () => {
    if (state.live) { // this is the first sign of a lost node, and the poll confirms or clears it
      state.fault = new Error('the connection to the node has ended')
      refresh()
    }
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
  const counts = list(state.now.work).find(entry => entry.path === known.path)?.workflows
  const workflows = counts?.failed > 0 || counts?.stuck > 0 || undefined
  try {
    const response = await query('children', { of: pid, path: known.path, from, limit: PAGE, status: known.status, workflows })
    known.pages.set(from, { rows: list(response.children), receivedAt: Date.now() })
  } catch { // show placeholders, and retry after the next poll
    known.mark = null
    if (!known.pages.has(from)) known.pages.set(from, null)
  }
  known.loading.delete(from)
  changed()
}

/** Returns a supervisor's children from index `first` to `last`. A child that is still loading is undefined. */
export function childrenOf({ pid, path }, status, first, last) {
  let known = state.children.get(pid)
  if (!known || known.status !== status) {
    known = { path, status, pages: new Map(), loading: new Set(), seen: [1, 1] }
    state.children.set(pid, known)
  }
  known.seen = [first, last]
  known.drawn = true
  const found = []
  for (let i = first; i <= last; i++) {
    const from = Math.floor(i / PAGE) * PAGE + 1
    if (!known.pages.has(from)) loadPage(pid, known, from)
    const page = known.pages.get(from)
    if (page) shownPages.add(page)
    found.push(page?.rows[i - from + 1])
  }
  return found
}

export const forgetChildren = pid => state.children.delete(pid)

/** Reloads the visible pages if their supervisor has changed, and drops the others. A page of 100,000 children can take 15 ms. */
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
