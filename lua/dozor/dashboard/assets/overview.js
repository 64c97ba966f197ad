// overview.js - the default view: problems, supervision trees, the work of the entities, nodes and recent events.

import { h } from './dom.js'
import { bytes, clock, duration, idOf, labelOf, list, number, pathIn, perSecond, plural, rootOf, short, span } from './format.js'
import { childrenOf, forgetChildren, isCurrent, setPeriod, state } from './data.js'
import { childSign, crashNote, empty, isSerious, link, loading, longList, mishaps, nodeMark, problemNote, problemsBelow, problemsOf, shareBar, sign, statusOf, whyLink } from './parts.js'
import { BRIEF_MS, workTable } from './work.js'

// --------------------------------------------------------------------------------------------------------------- problems --

/** For the problems of workflows, the status of those that the problem's link lists. */
const LISTED = { workflows_stuck: 'stuck', workflows_failed: 'failed', workflow_steps_failing: 'failed' }

function problemRow({ code, severity, subject, cause, since, command, path }) {
  const inside = [sign(severity === 'info' ? 'note' : severity), h('b', {}, labelOf(subject)),
    h('span', { class: 'text' }, cause, h('small', {}, `${code} since ${clock(since)}`, h('code', {}, command)))]
  const go = words => h('span', { class: 'go' }, words)
  return h('li', { class: severity }, !path ? h('span', { class: 'row' }, inside)
    : LISTED[code] ? link({ supervisor: rootOf(path), status: LISTED[code] }, { class: 'why' }, inside, go('list them')) : whyLink(path, inside, go('why?')))
}

const problemList = problems => problems.length > 0 ? h('ul', { class: 'findings' }, problems.map(problemRow))
  : isCurrent() && h('p', { class: 'calm' }, sign('healthy'), 'Nothing needs your attention.')

function queueSection({ count, failing, oldest_ms, is_partial }) {
  const bound = is_partial ? 'at least ' : ''
  return h('section', { key: 'queue' }, h('h2', {}, 'Durable messages'),
    h('p', { class: 'calm' }, sign('note'),
      `${bound}${number(count)} waiting, ${failing > 0 ? bound : ''}${number(failing)} failing; the oldest has waited for ${bound}${duration(oldest_ms)}`))
}

// ------------------------------------------------------------------------------------------------------------------ nodes --

const WORDS = { up: 'up', suspect: 'suspect', draining: 'draining', silent: 'not responding', lost: 'lost' }

const LEASES = { valid: 'lease valid', lapsed: 'lease not renewed', waiting: 'waiting for a lease' }

/** Shows how full a node is. Nothing is shown while the cluster uses no weights. */
function loadBar({ load, capacity }) {
  if (load === undefined || !list(state.now.nodes).some(node => node.load > 0)) return false
  if (capacity === undefined) return h('p', { class: 'load' }, `load ${number(load)}, no limit`)

  const label = `load ${number(load)} of ${number(capacity)}`, fill = load > 0 ? Math.min(1, load / capacity) : 0
  return h('p', { class: `load ${load > capacity ? 'over' : ''}` },
    h('span', { class: 'bar', role: 'img', 'aria-label': label }, h('span', { style: { 'flex-grow': fill } })), label)
}

function nodeCard(node) {
  const gone = node.status === 'lost'
  const facts = gone
    ? [h('p', {}, `lost at ${clock(node.since)}, ${duration(Math.max(0, state.now.time - node.since))} ago`),
        h('p', {}, node.moved > 0 ? `${node.more ? 'at least ' : ''}${plural(node.moved, 'child', 'children')} moved in ${duration(node.moved_ms)}` : String(node.reason || ''))]
    : node.processes === undefined ? h('p', {}, node.why)
      : [h('p', {}, h('b', {}, plural(node.children, 'child', 'children')), `, ${plural(node.processes, 'process', 'processes')}, ${bytes(node.memory_bytes)}`),
          h('p', {}, [`up for ${duration(node.uptime_ms)}`, node.workers_lost > 0 && `${plural(node.workers_lost, 'worker')} lost`, LEASES[node.lease]].filter(Boolean).join(', '))]
  const attributes = Object.entries(node.attributes ?? {}).sort()
    .map(([name, value]) => h('span', { class: 'attribute' }, `${name}=${typeof value === 'object' ? JSON.stringify(value) : value}`))
  return h('li', { key: node.id, class: `node ${gone ? 'gone' : node.status === 'silent' ? 'silent' : ''}` },
    h('h3', {}, nodeMark(node.id), h('span', { title: node.id }, node.name), attributes, h('span', { class: 'state' }, sign(node.status), WORDS[node.status] || node.status)),
    facts, loadBar(node))
}

// ------------------------------------------------------------------------------------------------------------ supervisors --

const FOLD = 20           // as in server.lua, but sleeping children count too
const open = new Map()    // path -> whether the supervisor is expanded, if the user has toggled it
const filters = new Map() // path -> the status by which its children are filtered

const figures = ({ finished, rate }) => h('span', { class: 'figures', title: 'The messages, jobs and attempts that this subtree has finished, in total and per second' },
  h('span', {}, `${number(finished)} ${finished === 1 ? 'message or job' : 'messages and jobs'}`), h('b', {}, rate === undefined ? '–' : `${perSecond(rate)}/s`))

/** The counts of a supervisor that are not zero, other than that of its running children. */
function counts({ by_status, shared, restarts, work }) {
  const parts = [...['restarting', 'pending', 'stopped'].map(status => by_status[status] > 0 && `${number(by_status[status])} ${status}`),
    shared?.sleeping > 0 && `${shared.is_partial ? 'at least ' : ''}${number(shared.sleeping)} sleeping`, restarts > 0 && plural(restarts, 'restart'),
    work.failed > 0 && plural(work.failed, 'failed call or attempt', 'failed calls or attempts'), work.oldest_ms >= BRIEF_MS && `oldest unfinished ${span(work.oldest_ms)}`].filter(Boolean)
  return parts.length > 0 && h('small', { class: 'note' }, parts.join(' · '))
}

/** A child with its problems and its last crash. */
function childRow(tree, child, key = child.id) {
  if (!child) return h('div', { key, class: 'child', role: 'listitem' }, h('span', { class: 'wait' }))
  const { is_stopped_manually, retry_in_ms, cause } = list(tree.unhealthy).find(one => one.id === child.id && one.status === child.status) ?? {}
  const path = pathIn(tree, child), crash = child.last_crash
  const how = [is_stopped_manually ? 'stopped manually' : statusOf(child), ...mishaps(child),
    retry_in_ms && `retrying in ${duration(retry_in_ms)}`].filter(Boolean).join(', ')
  return h('div', { key, class: 'child', role: 'listitem' }, whyLink(path,
    childSign(path, child), h('b', {}, child.id),
    h('span', { class: 'text' }, how, cause && !crash && `: ${cause}`),
    child.node && child.status === 'running' && h('span', { class: 'on' }, nodeMark(child.node), short(child.node)),
    h('span', { class: 'remarks' }, problemsOf(path).map(problemNote), crash && crashNote(crash))))
}

/** The children that are not running, have restarted recently, or have a problem or crashed members, except those in `shown`, a set of paths. */
function troubled(tree, shown) {
  const found = new Map(list(tree.unhealthy).map(child => [pathIn(tree, child), child]))
  const mayExist = ({ id }) => tree.count > FOLD || list(tree.children).some(child => child.id === id)
  for (const child of list(tree.restarted).filter(mayExist)) found.set(pathIn(tree, child), { ...child, ...found.get(pathIn(tree, child)) })
  for (const child of list(tree.children).filter(one => one.member_crashes)) found.set(pathIn(tree, child), child)
  for (const { path } of problemsBelow(tree.path)) {
    if (path === pathIn(tree, { id: idOf(path) }) && !found.has(path)) found.set(path, { id: idOf(path) })
  }
  return [...found].filter(([path]) => !shown.has(path)).map(([path, child]) => list(tree.children).find(one => pathIn(tree, one) === path) ?? child)
}

function allChildren(tree, render) {
  if (!tree.by_status[filters.get(tree.path)]) filters.delete(tree.path) // no child has that status, so the filter has no button
  const status = filters.get(tree.path)
  const count = status ? tree.by_status[status] : tree.count
  const choose = value => () => {
    filters.set(tree.path, value)
    forgetChildren(tree.pid)
    render()
  }
  const states = Object.keys(tree.by_status).sort()
  return [states.length > 1 && h('div', { key: 'filter', class: 'filter', role: 'group', 'aria-label': 'show children' },
    h('button', { 'aria-pressed': String(!status), onclick: choose(undefined) }, `all ${number(tree.count)}`),
    states.map(name => h('button', { 'aria-pressed': String(status === name), onclick: choose(name) }, `${name} ${number(tree.by_status[name])}`))),
  longList(tree.path, count, (first, last) => childrenOf(tree, status, first, last).map((child, i) => childRow(tree, child, first + i)), render)]
}

/** Rows for the children of a shared supervisor that are missing or stopped. */
function restingRows(tree) {
  const { stopped, stopped_ids, unlisted, first_missing } = tree.shared
  const ids = list(stopped_ids)
  const row = (status, ...inside) => h('div', { key: `\0${status}`, class: 'child', role: 'listitem' }, inside)
  const text = (status, count, words) => [sign(status), h('b', {}, count), h('span', { class: 'text' }, words)]
  const rows = [
    unlisted > 0 && row('missing', whyLink(first_missing?.path ?? tree.path, text('missing', number(unlisted), 'missing'))),
    ...ids.map(id => childRow(tree, { id, status: 'stopped' })),
    stopped > ids.length && row('stopped', whyLink(tree.path, text('stopped', number(stopped - ids.length), 'more stopped')))
  ].filter(Boolean)
  return rows.length > 0 && h('div', { key: 'resting', class: 'children', role: 'list' }, rows)
}

const placeOf = tree => `${tree.shared ? ', shared' : ''}${tree.node ? `, on ${short(tree.node)}` : ''}`

/** `asChild` is the entry that a nested supervisor has in its parent. */
function supervisor(tree, below, render, asChild) {
  const few = list(tree.children)
  const isOpen = open.get(tree.path) ?? (few.length > 0 && tree.count + (tree.shared?.sleeping ?? 0) <= FOLD)
  const unsure = list(state.now.nodes).reduce((sum, node) => sum + (node.status === 'silent' && tree.by_node[node.id] || 0), 0)
  const running = Math.max(0, (tree.by_status.running || 0) - unsure) // the header also excludes silent nodes
  const problems = problemsOf(tree.path), inner = problemsBelow(tree.path).filter(isSerious), worst = problems.find(isSerious) ?? inner[0]
  const units = tree.local_supervisors && tree.shared
  const count = tree.count + (units ? units.unlisted + units.stopped : 0)
  const isShort = running + (tree.by_status.stopped || 0) < count && (worst || unsure > 0)
  const toggle = () => {
    open.set(tree.path, !isOpen)
    render()
  }
  // A nested supervisor takes the place of its row, so the children appear in start order. If the rows are folded or in a long
  // list, the nested supervisors follow them.
  const nested = below.get(tree.path)
  const subtreeOf = child => nested.get(pathIn(tree, child))
  const listed = few.map(subtreeOf).filter(Boolean)
  const following = [...(isOpen ? [] : listed), ...[...nested.values()].filter(subtree => !listed.includes(subtree))]
  const inside = few.length > 0
    ? isOpen && few.map(child => subtreeOf(child) ? supervisor(subtreeOf(child), below, render, child) : childRow(tree, child))
    : tree.count > 0 && allChildren(tree, render)
  const rows = [...(isOpen ? few : []), ...list(units?.stopped_ids).map(id => ({ id }))].map(child => pathIn(tree, child))
  const others = troubled(tree, new Set([...rows, ...nested.keys()]))
  const isCrashShown = [...(isOpen ? few : []), ...others].some(child => child.last_crash && pathIn(tree, child) === tree.last_crash?.path)
  const crash = !isCrashShown && tree.last_crash // a job that has crashed has no row
  return h('div', { key: `/${tree.path}`, class: 'sup', role: 'listitem' },
    h('div', { class: 'head' },
      h('button', { class: 'fold', 'aria-expanded': String(isOpen), 'aria-label': `children of ${tree.path}`, disabled: tree.count === 0, onclick: toggle },
        h('svg', { viewBox: '0 0 16 16', 'aria-hidden': 'true' }, h('path', { d: 'M6 4l4 4-4 4' }))),
      whyLink(tree.path, worst && sign(worst.severity), h('b', {}, idOf(tree.path).replace(/^(sup_\d+)@.*/, '$1'))),
      h('span', { class: 'what' }, `${tree.strategy.replaceAll('_', ' ')}${placeOf(tree)}`, asChild?.restarts > 0 && `, restarted ${plural(asChild.restarts, 'time')}`),
      figures(tree.work),
      h('span', { class: `count ${isShort ? 'less' : ''}` }, running === count ? `${number(count)} running` : `${number(running)} of ${number(count)} running`),
      shareBar(tree.by_node, tree.count)),
    h('div', { class: 'remarks' }, counts(tree), problems.map(problemNote),
      inner.length > 0 && h('small', { class: `note ${inner[0].severity}` }, h('b', {}, `${plural(inner.length, 'problem')} below`)),
      asChild?.last_crash && crashNote(asChild.last_crash), crash && crashNote(crash, ` in ${idOf(crash.path)}`)),
    others.length > 0 && h('div', { key: 'troubled', class: 'children', role: 'list' }, others.map(child => childRow(tree, child))),
    isOpen && h('div', { key: 'all', class: 'children', role: few.length > 0 ? 'list' : undefined }, inside),
    following.length > 0 && h('div', { key: 'nested', class: 'children', role: 'list' }, following.map(subtree => supervisor(subtree, below, render))),
    units && restingRows(tree))
}

const inactiveRoot = ({ path, status }) => h('div', { key: `/${path}`, class: 'sup', role: 'listitem' },
  h('div', { class: 'head' }, h('span', { class: 'fold' }), whyLink(path, sign(status), h('b', {}, labelOf(idOf(path)))), h('span', { class: 'what' }, 'not running')),
  h('div', { class: 'remarks' }, problemsOf(path).map(problemNote)))

/** Renders the `inactive` roots, then these supervisors, and all others that have the same roots. */
export function supervisors(some, render, inactive = []) {
  const paths = new Set(some.map(tree => rootOf(tree.path)))
  const trees = list(state.now.supervisors).filter(tree => paths.has(rootOf(tree.path)))
  const below = new Map(trees.map(tree => [tree.path, new Map()])) // path -> the supervisors directly below it, by path
  const roots = new Map()
  for (const tree of trees) (below.get(tree.path.split('/').slice(0, -1).join('/')) ?? roots).set(tree.path, tree)
  return h('div', { class: 'sups', role: 'list' }, inactive.map(inactiveRoot), [...roots.values()].map(tree => supervisor(tree, below, render)))
}

// ----------------------------------------------------------------------------------------------------------------- events --

const WIDTH = 360, LANE = 34
const PERIODS = { hour: { name: 'hour', ago: '1 hour ago', count: 60, ms: 60000 }, day: { name: '24 hours', ago: '24 hours ago', count: 96, ms: 900000 } }
const period = () => PERIODS[state.period] // has `count` bars of `ms` each

/** Returns the index of the bar for a time. The index is negative if the time is too far in the past. */
const barOf = (at, { count, ms } = period()) => count - 1 - Math.max(0, Math.floor(state.now.time / ms) - Math.floor(at / ms))
const during = (i, { count, ms } = period()) => `in the ${ms / 60000} min from ${clock((Math.floor(state.now.time / ms) - (count - 1 - i)) * ms)}`

/** Draws a chart with a bar for each `{ value, title }`. The full height is the largest value or `scale`, whichever is greater. */
function bars(items, label, summary, kind, scale) {
  const most = Math.max(scale, ...items.map(item => item?.value || 0)), step = WIDTH / items.length
  const bar = ({ value, title }, i) => {
    const height = value > 0 ? Math.max(3, value / most * (LANE - 2)) : 1
    return h('rect', { key: i, class: kind, x: i * step + 0.5, width: step - 1, y: LANE - 1 - height, height }, h('title', {}, title))
  }
  return h('div', { class: 'lane' }, h('span', {}, label), h('b', {}, summary),
    h('svg', { viewBox: `0 0 ${WIDTH} ${LANE}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': `${label} in the last ${period().name}: ${summary}` },
      h('line', { class: 'ground', x1: 0, x2: WIDTH, y1: LANE - 0.5, y2: LANE - 0.5 }), items.map((item, i) => item && bar(item, i))))
}

/** Draws a chart of the sum of `row[key]` in each interval. */
export function lane(rows, key, label, kind, asText = number) {
  const counts = new Array(period().count).fill(0)
  for (const row of rows) {
    if (barOf(row.at) >= 0) counts[barOf(row.at)] += row[key]
  }
  const items = counts.map((value, i) => value > 0 && { value, title: `${asText(value)} ${during(i)}` })
  return bars(items, label, asText(counts.reduce((a, b) => a + b, 0)), kind, 10)
}

/** Draws a chart of the largest `slot[key]` of any node in each interval. An interval without probes has no bar. */
function worstLane(key, label, asText) {
  const worst = new Array(period().count).fill(null)
  for (const slot of state.pulse) {
    const i = barOf(slot.at)
    if (i >= 0 && (!worst[i] || slot[key] > worst[i][key])) worst[i] = slot
  }
  const items = worst.map((slot, i) => slot && { value: slot[key], title: `${asText(slot[key])} on ${slot.node}, ${during(i)}` })
  const values = items.filter(Boolean).map(item => item.value)
  return bars(items, label, values.length > 0 ? asText(Math.max(...values)) : 'not probed yet', 'info', 100)
}

export const axis = () => h('div', { class: 'lane axis' }, h('span', {}, period().ago), h('span', {}, 'now'))

export const periodButtons = () => h('div', { class: 'filter', role: 'group', 'aria-label': 'period of the charts' },
  Object.entries(PERIODS).map(([key, { name }]) => h('button', { 'aria-pressed': String(key === state.period), onclick: () => setPeriod(key) }, `last ${name}`)))

/** Replaces a generated supervisor id, such as sup_7@box-1@10.0.0.1:4369, with the supervisor's path or a shorter form. */
function pathOf(subject) {
  const [id, ...rest] = subject.split('/')
  const known = list(state.now?.supervisors).find(tree => tree.id === id)
  return [known ? known.path : labelOf(id), ...rest].join('/')
}

export function eventRow(row, fresh) {
  const inside = [sign(row.type), h('time', {}, clock(row.at)), h('b', {}, pathOf(row.subject)), h('span', { class: 'text' }, row.text)]
  return h('li', { key: row.id, class: fresh ? 'fresh' : '' }, row.path ? whyLink(row.path, inside) : h('span', { class: 'row' }, inside))
}

let ids = 0
/** Renders the last `count` events, newest first. Each row gets a stable key, so that its element is reused. */
export function newest(count) {
  const events = state.events.slice(-count)
  for (const row of events) row.id ??= ++ids
  const old = state.events.length - state.fresh
  return events.map((row, i) => eventRow(row, state.events.length - events.length + i >= old)).reverse()
}

function happenings() {
  if (!state.events) return loading()
  const counts = list(state.now.counts), { starts, sleeps, exits, since } = state.routine
  return [h('div', { class: 'lanes' }, periodButtons(), lane(counts, 'restarts', 'restarts', 'warn'), lane(counts, 'moves', 'moves between nodes', 'info'),
    worstLane('mailbox', 'fullest mailbox', count => plural(count, 'message')),
    worstLane('response_ms', 'slowest probe response', ms => ms < 1000 ? `${Math.ceil(ms)} ms` : duration(ms)), axis(),
    h('small', {}, 'Mailboxes and workers are probed every 10 s while the dashboard or the metrics endpoint is enabled.')),
    starts + sleeps + exits > 0 && h('p', { key: 'routine', class: 'routine' }, sign('sleeping'),
      `${plural(starts, 'start or wake', 'starts and wakes')}, ${plural(sleeps, 'sleep')}, ${plural(exits, 'normal exit')} since ${clock(since)}`),
    state.events.length === 0 ? empty('No events in the last 24 hours.') : h('ol', { class: 'events' }, newest(40))]
}

export function overview(_, render) {
  const now = state.now
  const trees = list(now.supervisors), entities = list(now.work).filter(entry => entry.has_entities)
  return h('div', { key: 'overview', class: 'columns overview' },
    h('div', { class: 'main' },
      h('section', { 'aria-label': 'What needs attention' }, problemList(list(now.problems))),
      h('section', { key: 'trees' }, h('h2', {}, 'Supervision trees'),
        trees.length + list(now.inactive_roots).length > 0 ? supervisors(trees, render, list(now.inactive_roots)) : empty('No supervisor is running. Start one with dozor.supervisor.start.')),
      entities.length > 0 && h('section', { key: 'work' }, h('h2', {}, 'Entities and workflows'), workTable(entities)),
      now.queue?.count > 0 && queueSection(now.queue)),
    h('div', { class: 'main' },
      h('section', {}, h('h2', {}, 'Nodes'), h('ul', { class: 'nodes card' }, list(now.nodes).map(nodeCard))),
      h('section', { class: 'side' }, h('h2', {}, 'Activity'), happenings())))
}
