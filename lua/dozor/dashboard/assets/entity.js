// entity.js - the page of an entity or a workflow: its timeline, state, alarms, waiting messages and history.

import { h } from './dom.js'
import { bytes, clock, duration, idOf, list, number, plural, quoted, rootOf, short, span } from './format.js'
import { changed, resource, state } from './data.js'
import { actionBar, workflowOffer } from './actions.js'
import { card, empty, loading, pager, pill, sign, traceLink, whyLink } from './parts.js'
import { childOffers, departed, facts, pastOf, savedState } from './why.js'

const about = resource('why', 3000)
const history = resource('history', 3000)
const body = resource('message')

const UNFINISHED = new Set(['running', 'waiting', 'paused'])

// ---------------------------------------------------------------------------------------------------------------- timeline --

function itemsText(items) {
  const others = ['running', 'failed', 'cancelled'].filter(status => items[status] > 0).map(status => `, ${number(items[status])} ${status}`)
  return `${number(items.done)} of ${number(items.total)} done${others.join('')}`
}

function stepEntry(step, children) {
  const isRetrying = step.status === 'waiting' && step.error !== undefined && !step.items
  const notes = [step.kind, step.attempts > 1 || isRetrying ? plural(step.attempts, 'attempt') : '', step.items && itemsText(step.items),
    step.wake_at && `${isRetrying ? 'next attempt at' : 'until'} ${clock(step.wake_at)}`]
  const error = (text, label) => h('p', { class: `error ${step.status === 'done' ? 'earlier' : ''}` }, label, h('code', {}, text))
  return {
    at: step.began_at, ms: step.duration_ms, name: step.name, status: isRetrying ? 'stuck' : step.status, note: notes.filter(Boolean).join(' · '),
    details: [
      step.to && h('p', {}, step.kind !== 'child' && 'to ', whyLink(step.to, step.to)),
      step.error && error(step.error, step.status === 'done' && 'earlier error: '),
      list(step.failed_items).map(item => error(item.error, [item.path ? whyLink(item.path, `item ${item.index}`) : `item ${item.index}`, ': '])),
      children]
  }
}

function childList(workflow) {
  const children = list(workflow.children), more = workflow.child_count - children.length
  return [children.map(child => h('p', {}, whyLink(child.path, child.path), ' ', pill(child.status))), more > 0 && h('p', {}, `and ${number(more)} more`)]
}

function timeline(workflow) {
  const steps = list(workflow.steps)
  const signal = note => ({ name, sent_at }) => ({ at: sent_at, name, status: 'signal', note })
  const signals = [...list(workflow.taken_signals).map(signal('signal')),
    ...list(workflow.signals).map(signal(UNFINISHED.has(workflow.status) ? 'signal · not taken yet' : 'signal · never taken'))].sort((a, b) => a.at - b.at)
  const entries = []
  steps.forEach((step, i) => { // the steps keep their order, even if the clocks of their nodes differ
    while (signals[0]?.at <= step.began_at) entries.push(signals.shift())
    entries.push(stepEntry(step, i === steps.length - 1 && step.kind !== 'child' && childList(workflow)))
  })
  entries.push(...signals)
  const first = Math.min(...entries.map(entry => entry.at)), total = Math.max(1, ...entries.map(entry => entry.at + (entry.ms ?? 0) - first))
  const row = entry => h('li', { class: entry.status }, sign(entry.status),
    h('div', { class: 'title' }, h('b', {}, entry.name), h('small', {}, entry.note)),
    h('time', {}, clock(entry.at)),
    h('span', { class: 'track', 'aria-hidden': 'true' }, h('span', { style: { '--from': (entry.at - first) / total, '--size': (entry.ms ?? 0) / total } })),
    h('span', { class: 'took' }, entry.ms !== undefined && span(entry.ms)),
    h('div', { class: 'details' }, entry.details))
  const gap = { partial: 'The earlier steps are in the history below.', expired: 'The history has expired.' }[workflow.history]
  return (gap || entries.length > 0) && card('Timeline', gap && empty(gap), h('ol', { class: 'timeline' }, entries.map(row)))
}

// ----------------------------------------------------------------------------------------------------- alarms and messages --

const moreOf = (count, command) => count > 0 && h('li', { class: 'dim' }, `${number(count)} more; see ${command}`)

function alarms(saved) {
  const all = list(saved?.alarms)
  const when = at => at > state.now.time ? `in ${duration(at - state.now.time)}` : `${duration(state.now.time - at)} overdue`
  return all.length > 0 && card('Alarms', h('ul', { class: 'rows' }, all.map(alarm => h('li', {},
    h('p', {}, h('b', {}, alarm.name), h('span', { class: 'dim' }, `${clock(alarm.at)}, ${when(alarm.at)}`)),
    alarm.cron && h('small', {}, `repeats at '${alarm.cron}' in ${alarm.zone}`),
    alarm.cause && h('p', { class: 'error' }, h('code', {}, alarm.cause)))), moreOf(saved.alarm_count - all.length, 'dozor state show')))
}

let opened = null // the id of the message whose body is shown

function messages(path, queue) {
  const all = list(queue?.messages)
  const bodyOf = id => {
    const { reply, fault } = body.get({ of: path, id })
    return reply?.body ? h('pre', { class: 'saved' }, reply.body, reply.is_truncated && '\n(truncated)') : reply || fault ? empty(reply?.text ?? fault) : loading()
  }
  const row = message => h('li', { key: message.id },
    h('p', {}, pill(message.status), h('span', { class: 'dim' }, `for ${duration(message.age_ms)}${message.attempts > 0 ? `, ${plural(message.attempts, 'attempt')}` : ''}`)),
    h('small', {}, 'id ', h('code', {}, message.id), message.sender && [' from ', whyLink(message.sender, message.sender)]),
    message.cause && h('p', { class: 'error' }, h('code', {}, message.cause)),
    opened === message.id ? bodyOf(message.id) : h('button', { class: 'plain', onclick: () => { opened = message.id; changed() } }, 'Show the body'))
  return all.length > 0 && card('Waiting messages', h('ul', { class: 'rows' }, all.map(row), moreOf(queue.count - all.length, 'dozor queue ls')))
}

// ----------------------------------------------------------------------------------------------------------------- history --

/** A sender is a pid, the path of a child, or the operator who has used dozor call. */
function senderOf(sender) {
  if (sender.startsWith('<')) return h('span', { title: sender }, `a process on ${short(sender.slice(1)).split('/')[0]}`)
  return sender.includes('/') ? whyLink(sender, sender) : sender
}

const historyRow = row => h('li', { key: row.seq }, h('time', {}, clock(row.at)),
  h('div', {}, h('b', {}, row.title),
    list(row.changes).map(change => h('p', { class: 'change' }, h('span', {}, change.name), h('code', { class: 'old' }, change.old), '→', h('code', {}, change.new))),
    h('p', { class: 'notes' }, list(row.notes).map(note => h('span', {}, note)), row.sender && h('span', {}, 'from ', senderOf(row.sender)))),
  row.trace_id && traceLink(row.trace_id))

const pages = pager()

/**
 * Shows a child's history. If a child that saves its state has no history, shows a note that says so. The
 * note is left out for a child that does not save its state.
 */
function historyCard(path, { node, behavior }) {
  const { reply, fault } = history.get({ of: path, node, after: pages.cursor(path) })
  const rows = list(reply?.rows), error = reply ? reply.text ?? (behavior && reply.note) : fault, buttons = pages.buttons(history, 'Newer', 'Older')
  const inside = error ? empty(error) : reply ? h('ol', { class: 'history' }, rows.map(historyRow)) : loading()
  return (rows.length > 0 || error || buttons) && card('History', inside, buttons)
}

// -------------------------------------------------------------------------------------------------------------------- page --

function workflowFacts(workflow) {
  const took = workflow.ended_at && workflow.began_at ? `, after ${span(workflow.ended_at - workflow.began_at)}` : ''
  return [workflow.began_at && ['began', clock(workflow.began_at)], workflow.ended_at && ['ended', clock(workflow.ended_at) + took],
    workflow.run > 1 && ['run', number(workflow.run)], workflow.failures && ['failures', `${number(workflow.failures)} in a row`],
    workflow.cancellation && ['cancellation', workflow.cancellation], workflow.parent && ['parent', whyLink(workflow.parent, workflow.parent)]].filter(Boolean)
}

function offersFor({ workflow, ...found }) {
  if (!workflow) return childOffers(found, found.path)
  return [workflow.can_retry && workflowOffer('retry', found.path), UNFINISHED.has(workflow.status) && !workflow.cancellation && workflowOffer('cancel', found.path),
    found.child.status === 'stopped' && childOffers(found, found.path)].flat().filter(Boolean)
}

function rerunAdvice(workflow, path) {
  const command = step => h('code', {}, `dozor workflows retry ${quoted(path)} --from ${step}`)
  if (workflow.partial_batch) return h('span', {}, 'To run only the children that have not succeeded: ', command(quoted(workflow.partial_batch)))

  const signals = list(workflow.taken_signals).length === 0 ? [] :
    ['. If that repeats a wait that has taken a signal, add ', h('code', {}, '--signals again'), ' or ', h('code', {}, '--signals drop'), '.']
  return h('span', {}, 'A plain retry has no failed step to repeat. To run it again from a step: ', command('STEP'), ...signals)
}

export function entity(route) {
  const { reply, fault } = about.get({ of: route.entity })
  const found = reply?.found, path = found?.path ?? route.entity, workflow = found?.workflow
  const status = workflow ? workflow.is_stuck ? 'stuck' : workflow.status : found?.child?.status
  const title = h('header', { class: 'page-title' }, h('h1', {}, whyLink(rootOf(path), idOf(rootOf(path))), h('span', { class: 'dim' }, ' / '), h('bdi', {}, idOf(path))), status && pill(status),
    found?.child && actionBar(path, offersFor(found)))
  if (found?.events) return h('div', { key: 'entity' }, title, h('div', { class: 'stack' }, departed(found, path)))
  if (!found?.child) return h('div', { key: 'entity' }, title, reply || fault ? empty(reply?.text || fault || 'This child no longer exists.') : loading())
  const saved = reply.saved, { lastCrash, others } = pastOf(found)
  return h('div', { key: 'entity' }, title,
    workflow?.error && h('p', { class: `banner ${workflow.status}` }, sign(status), h('code', {}, workflow.error)),
    workflow?.can_retry_from && !workflow.can_retry && h('p', { class: 'calm' }, sign('note'), rerunAdvice(workflow, path)),
    h('div', { key: 'columns', class: 'columns' },
      h('div', { class: 'main' },
        lastCrash && card('Last crash', lastCrash),
        workflow && timeline(workflow),
        (saved?.state || saved?.is_damaged) && card('State', savedState(saved) || empty('The saved state is damaged.')),
        saved && historyCard(path, saved)),
      h('div', { class: 'main' },
        card('Details', facts(found, reply.info, [...workflow ? workflowFacts(workflow) : [],
          ...saved?.behavior ? [['behaviour', `${saved.behavior}, version ${saved.version}`], ['saved state', bytes(saved.bytes)]] : []])),
        !workflow && alarms(saved),
        messages(path, found.queue),
        others && card('Exits and moves', others))))
}
