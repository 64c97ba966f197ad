// why.js - the panel for one child, supervisor or process: its state, its history and the available actions.

import { h } from './dom.js'
import { bytes, clock, duration, labelOf, list, number, plural, reason, short } from './format.js'
import { resource, state } from './data.js'
import { actionBar, childOffer } from './actions.js'
import { childSign, link, loading, nodeMark, problemNote, problemsOf, sign, traceLink, whyLink } from './parts.js'

const LINKS = 5

const about = resource('why', 3000)

// ----------------------------------------------------------------------------------------------------------------- history --

const WHAT = { child_restarted: 'exited', child_stopped: 'stopped', child_pending: 'is pending' }

const traceback = text => typeof text === 'string' && text !== '' &&
  h('details', {}, h('summary', {}, 'traceback'), h('pre', {}, text.replace(/^stack traceback:\n/, '').replace(/^\t/gm, '')))

function crashOf(crash) {
  const line = /\n\t[^[\n][^:\n]*:(\d+):/.exec(crash.traceback)?.[1] || '' // the line number of `source`
  return [
    crash.source && h('pre', { class: 'source' }, h('span', { class: 'at' }, line), crash.source.trim()),
    crash.message && h('p', { class: 'message' }, 'message ', h('code', {}, crash.message)),
    crash.trace_id && h('p', {}, traceLink(crash.trace_id)),
    traceback(crash.traceback)]
}

const restart = child => h('li', { key: child.path }, sign('child_restarted'), h('div', {},
  h('p', {}, h('time', {}, clock(child.at)), ' ', whyLink(child.path, h('b', {}, child.id))), h('p', { class: 'reason' }, reason(child.reason))))

function run(past, index) {
  const { event, crash } = past
  const what = past.type === 'child_migrated' ? `moved from ${short(event.from_node)} to ${short(event.to_node)}` : crash ? `crashed in ${crash.in}`
    : past.is_planned ? 'restarted' : WHAT[past.type] || past.type
  return h('li', { key: index }, sign(crash ? 'process_crashed' : past.type), h('div', {},
    h('p', {}, h('time', {}, clock(event.timestamp)), ' ', h('b', {}, past.child ? `${past.child} ${what}` : what)),
    past.type !== 'child_migrated' && h('p', { class: 'reason' }, past.reason),
    crash && crashOf(crash),
    past.count > 1 && h('p', { class: 'dim' }, `occurred ${plural(past.count, 'time')} since ${clock(past.since)}`)))
}

/** Renders the crashes of a process that works for a child, such as the handler of a connection. */
const partCrashes = ({ crash, count, since }, index) =>
  run({ event: crash, crash, child: `a process of ${crash.part_of}`, reason: crash.reason, count, since }, index)

// ----------------------------------------------------------------------------------------------------------------- actions --

function availableActions(found) {
  const status = found.child?.status
  if (found.parts) return ['restart'] // a shared supervisor
  if (status === 'sleeping' || status === 'absent') return ['stop']
  if (found.inner || status === 'running') return ['restart', 'stop', 'kill']
  if (found.child) return status === 'stopped' ? ['start'] : ['start', 'stop']
  return found.pid ? ['stop', 'kill'] : ['start']
}

export const childOffers = (found, target) => availableActions(found).map(name => childOffer(name, target))

// ---------------------------------------------------------------------------------------------------------------- the panel --

/** `others` are further pairs of a name and a value. */
export function facts(found, info, others) {
  const child = found.child, rows = []
  const add = (name, ...value) => rows.push(h('dt', {}, name), h('dd', {}, value))
  for (const problem of problemsOf(found.path)) add('problem', problemNote(problem))
  for (const [name, value] of others) add(name, value)
  if (child) {
    const since = child.status === 'running' && child.started_at ? ` for ${duration(state.now.time - child.started_at)}` : ''
    add('process', childSign(found.path, child), child.is_stopped_manually ? 'stopped manually' : child.status + since)
    if (found.explanation) add('meaning', found.explanation)
    if (child.retry_in_ms) add('next attempt', `in ${duration(child.retry_in_ms)}`)
    if (child.node) add(child.pid || found.placement?.is_claimed ? 'node' : 'last node', nodeMark(child.node), short(child.node))
    add('restarts', number(child.restarts))
    if (child.status === 'restarting' && child.last_exit) add('last exit', reason(child.last_exit), traceback(child.last_exit.traceback))
    if (child.status !== 'running' && child.last_failure) add('last attempt', reason(child.last_failure.code === 'child_start_failed' && child.last_failure.cause || child.last_failure))
    if (child.status !== 'running' && child.last_failure?.nodes) add('each node', child.last_failure.nodes.split('; ').map(result => h('p', {}, result)))
  }
  if (found.member_crashes) {
    const { count, at, reason: text, traceback: lines } = found.member_crashes
    add('members', `${plural(count, 'crash', 'crashes')}, the last at ${clock(at)}: ${text}`, traceback(lines))
  }
  if (found.activity) add('now', found.activity.text)
  if (found.shared) {
    add('shared by', list(found.shared.nodes).map(short).join(', '))
    for (const name of ['missing', 'stopped', 'sleeping']) add(name, `${found.shared.is_partial && name !== 'missing' ? 'at least ' : ''}${number(found.shared[name])}`)
  }
  if (info) {
    if (!child) add('state', info.status)
    if (info.behavior && !others.some(([name]) => name === 'behaviour')) add('behaviour', info.behavior)
    add('mailbox', plural(info.mailbox, 'message'))
    add('memory', bytes(info.memory_bytes))
    add('handled', plural(info.handled, 'message'))
    const links = list(info.links)
    if (links.length > 0) add('links', links.slice(0, LINKS).map(pid => whyLink(pid, pid)), links.length > LINKS && `and ${number(links.length - LINKS)} more`)
  }
  const stats = found.stats
  if (stats && found.placement?.id !== false) {
    const limit = typeof stats.max_restarts !== 'number' ? 'never gives up' :
      `${stats.per_child ? 'pauses a child after' : 'allows'} ${plural(stats.max_restarts, 'restart')}${stats.within_ms !== 'infinity' ? ` in ${duration(stats.within_ms).replace(' ', '\u00a0')}` : ''}${stats.per_child ? '' : `, ${stats.restarts_left} left`}`
    add('supervisor', whyLink(stats.path, stats.path), h('span', { class: 'dim' }, ` ${limit}`))
  }
  add('log', link({ log: found.path }, { class: 'why' }, 'related log lines'))
  return h('dl', { class: 'facts' }, rows)
}

export const savedState = saved => saved?.state && h('pre', { class: 'saved' }, saved.state, saved.is_truncated && h('small', {}, '\nTruncated; dozor state show prints all of it.'))

const ORDERLY = new Set(['normal', 'shutdown', 'idle']) // IS_ORDERLY in inspect/crashes.lua

/** Renders a child's last crash, and its other exits and moves. Each is false if there is nothing to show. */
export function pastOf(found) {
  const all = list(found.past), render = runs => runs.length > 0 && h('ol', { class: 'past' }, runs.map(run))
  const last = all.find(past => past.crash || ['child_restarted', 'child_stopped'].includes(past.type) && !past.is_planned && !ORDERLY.has(past.reason))
  return { lastCrash: render(last ? [last] : []), others: render(all.filter(past => past !== last)) }
}

/** Renders the panel for a target that no longer exists. A supervisor that gave up gets a start button. */
export function departed(found, target) {
  const { ended } = found
  const past = list(found.past).map(one => ({ ...one, child: one.event.child_id }))
  return [
    h('p', {}, ended ? `Supervisor ${ended.path} ${ended.gave_up ? 'gave up' : 'exited'} at ${clock(ended.at)}: ${reason(ended.reason?.cause ?? ended.reason)}` : 'This process no longer exists.'),
    traceback(found.traceback),
    h('p', {}, link({ log: target }, { class: 'go' }, 'related log lines')),
    ended?.again && target === ended.path && actionBar(target, [childOffer('start', target)]),
    h('h3', {}, 'History'),
    past.length === 0 ? h('p', { class: 'empty' }, 'No events recorded.') : h('ol', { class: 'past' }, past.map(run))]
}

function contents({ reply, fault }, target) {
  if (!reply) return fault ? h('p', { class: 'empty' }, fault) : loading()
  const found = reply.found
  if (!found) return h('p', { class: 'empty' }, reply.text)
  if (found.events) return departed(found, target)
  const restarted = list(found.restarted), parts = list(found.part_crashes), { lastCrash, others } = pastOf(found)
  return [lastCrash && h('section', { key: 'crash', 'aria-label': 'Last crash' }, h('h3', {}, 'Last crash'), lastCrash),
    facts(found, reply.info, []), actionBar(target, childOffers(found, target)),
    reply.saved?.state && [h('h3', {}, 'Saved state'), savedState(reply.saved)],
    (reply.saved || found.queue) && h('p', { class: 'below' }, link({ entity: found.path }, { class: 'go' }, 'Alarms, waiting messages and saved history')),
    list(state.now.work).some(entry => entry.path === found.path && (entry.timing || found.shared?.sleeping > 0)) &&
      h('p', { class: 'below' }, link({ supervisor: found.path }, { class: 'go' }, 'Saved states and timings')),
    restarted.length > 0 && [h('h3', {}, 'Recent restarts'), h('ol', { class: 'past' }, restarted.map(restart))],
    parts.length > 0 && [h('h3', {}, 'Crashes of members, connections and helpers'), h('ol', { class: 'past' }, parts.map(partCrashes))],
    others && [h('h3', {}, 'Exits and moves'), others]]
}

/** `behind` is the URL fragment of the view behind the panel. */
export function panel(target, behind) {
  about.get({ of: target })
  return h('aside', { key: 'why', class: 'panel', 'aria-label': `why ${target}`, tabindex: -1 },
    h('header', {}, h('h2', {}, labelOf(about.reply?.found?.path || target)), h('a', { href: behind, class: 'close', 'aria-label': 'close', title: 'close (Esc)' }, '×')),
    contents(about, target))
}
