// work.js - the supervisors of entities: their table on the overview, the page of one, and the search.

import { h } from './dom.js'
import { clock, duration, idOf, labelOf, list, number, pathIn, perSecond, plural, short, span } from './format.js'
import { resource, state } from './data.js'
import { actionBar, bulkOffer } from './actions.js'
import { card, childSign, crashNote, empty, hashOf, isSerious, link, loading, mishaps, pager, pill, problemNote, problemsBelow, problemsOf, sign, statusOf, tableRow, whyLink } from './parts.js'

const entities = resource('entities')
const summary = resource('workflows')
const timings = resource('timings', 3000)
const results = resource('search')

const GROUPS = ['failed', 'stuck', 'running', 'waiting', 'paused', 'done', 'cancelled']

const atLeast = (count, isPartial) => number(count) + (isPartial ? '+' : '')
const treeOf = path => list(state.now.supervisors).find(tree => tree.path === path)

// ---------------------------------------------------------------------------------------------------------------- overview --

export const BRIEF_MS = 1000 // younger work is no backlog

const seriousOf = path => [...problemsOf(path), ...problemsBelow(path)].filter(isSerious)

function backlog({ path, messages, overdue, failing_alarms, has_more_alarms, workflows }) {
  const chip = (kind, count, isPartial, words, status) => count > 0 && link({ supervisor: path, status }, { class: `pill ${kind}` }, `${atLeast(count, isPartial)} ${words}`)
  const { oldest_ms = 0 } = treeOf(path).work, isStalled = seriousOf(path).some(problem => problem.code === 'work_stalled')
  const chips = [
    (isStalled || oldest_ms >= BRIEF_MS) && link({ supervisor: path, status: workflows && 'running' }, { class: `pill ${isStalled ? 'warn' : 'info'}` },
      `${isStalled ? 'stalled, ' : ''}oldest ${duration(oldest_ms)}`),
    chip('bad', workflows?.failed, workflows?.has_more_failed, 'failed', 'failed'),
    chip('warn', workflows?.stuck, has_more_alarms, 'stuck', 'stuck'),
    chip('bad', messages?.failing, messages?.is_partial, messages?.failing === 1 ? 'message failing' : 'messages failing'),
    chip('info', messages?.count - messages?.failing, messages?.is_partial, 'queued'),
    chip('bad', failing_alarms, has_more_alarms, failing_alarms === 1 ? 'alarm failing' : 'alarms failing'),
    chip('warn', overdue?.count, overdue?.is_partial, 'overdue')
  ].filter(Boolean)
  return chips.length > 0 ? h('span', { class: 'chips' }, chips) : h('span', { class: 'dim' }, 'none')
}

const LATENCY_NOTE = 'Latencies exclude the wait in the mailbox and the commit, so callers may wait longer.'
const latency = ms => ms === undefined ? '–' : ms < 1 ? '< 1 ms' : span(ms)
const errors = rate => rate > 0 ? h('b', { class: 'failing' }, perSecond(rate)) : h('span', { class: 'dim' }, '0')
const timingCells = timing => [perSecond(timing?.rate ?? 0), latency(timing?.p50_ms), latency(timing?.p99_ms), errors(timing?.error_rate)]

function population({ count, shared }) {
  const parts = [`${number(count)} awake`, shared?.sleeping > 0 && `${atLeast(shared.sleeping, shared.is_partial)} asleep`,
    shared?.stopped > 0 && `${number(shared.stopped)} stopped`, shared?.missing > 0 && `${number(shared.missing)} missing`]
  return parts.filter(Boolean).join(', ')
}

export function workTable(entries) {
  const heads = ['supervisor', 'per second', 'median', 'p99', 'errors/s', 'backlog']
  const row = entry => tableRow(entry.path, heads, [
    [link({ supervisor: entry.path }, { class: 'why' }, seriousOf(entry.path).length > 0 && sign('degraded'), h('b', {}, idOf(entry.path))), h('small', {}, population(treeOf(entry.path)))],
    ...timingCells(entry.timing), backlog(entry)])
  return [h('div', { class: 'scrolls' }, h('table', { class: 'work' },
    h('thead', {}, h('tr', {}, heads.map(head => h('th', {}, head)))),
    h('tbody', {}, entries.map(row)))),
  h('small', { class: 'legend' }, 'Operations of entities, and steps of workflows, in the last one to two minutes. Errors are crashes and failed attempts. ', LATENCY_NOTE)]
}

// ---------------------------------------------------------------------------------------------------------- one supervisor --

/** `counted` is the summary that this page has requested. */
function statusTabs(route, counted) {
  const tab = (status, ...inside) => link({ ...route, status }, { class: 'tab', 'aria-current': route.status === status ? 'true' : undefined }, inside)
  const countOf = status => {
    const isExact = counted?.counts !== undefined && !list(counted.lower_bounds).includes(status)
    const count = counted?.counts?.[status]
    return (isExact || count > 0) && h('small', { class: status === 'failed' && count > 0 ? 'failing' : '' }, atLeast(count, !isExact))
  }
  return h('div', { class: 'tabs', role: 'group', 'aria-label': 'status' }, tab(undefined, 'all'), GROUPS.map(status => tab(status, status, !route.where && countOf(status))))
}

const causeList = causes => causes.length > 0 && card('Causes', h('ul', { class: 'rows' }, causes.slice(0, 5).map(cause => h('li', {},
  h('p', {}, pill(cause.problem), cause.since && h('span', { class: 'dim' }, `since ${clock(cause.since)}`)),
  h('p', { class: 'error' }, h('code', {}, cause.text)),
  h('small', {}, `${causes.length > 1 ? `${plural(cause.count, 'workflow')} of a sample, such as` : 'for example'} `, whyLink(cause.example, idOf(cause.example)))))))

function timingCard(title, rows, note) {
  return rows.length > 0 && card(title, h('table', { class: 'metrics small' },
    h('thead', {}, h('tr', {}, ['', '/s', 'median', 'p99', 'errors/s'].map(head => h('th', {}, head)))),
    h('tbody', {}, rows.map(row => h('tr', { key: row.name }, h('td', { title: row.name }, h('b', {}, row.name)), timingCells(row).map(cell => h('td', {}, cell)))))),
  note && h('small', { class: 'legend' }, note))
}

const slowestCard = rows => rows.length > 0 && card('Slowest recently', h('ul', { class: 'rows' }, rows.map(row => h('li', {},
  h('p', {}, whyLink(row.child, idOf(row.child)), h('span', { class: 'dim' }, `${row.name}, ${span(row.duration_ms)}`))))))

function entityTable(rows, hasWorkflows) {
  const age = row => row.began_at && `${duration(Math.max(0, state.now.time - (row.ended_at ?? row.began_at)))} ago`
  const cells = row => !hasWorkflows ? h('td', {}, h('code', {}, row.state)) : [
    h('td', {}, row.status && pill(row.status)), h('td', { class: 'dim', title: row.ended_at ? 'when it ended' : 'when it began' }, age(row)),
    h('td', { title: row.error ?? row.state }, !row.error && row.step && h('b', {}, row.step, ' '), h('code', { class: row.error && 'failing' }, row.error ?? row.state))]
  return h('table', { class: `entities ${hasWorkflows ? 'of-workflows' : ''}` },
    h('thead', {}, h('tr', {}, (hasWorkflows ? ['id', 'status', 'when', 'details'] : ['id', 'state']).map(head => h('th', {}, head)))),
    h('tbody', {}, rows.map(row => h('tr', { key: row.path }, h('td', { title: row.id }, link({ entity: row.path }, { class: 'why' }, row.id)), cells(row)))))
}

function bulkOffers({ supervisor, status, where }) {
  const filter = { to: supervisor, status, where }
  return [status !== 'done' && status !== 'cancelled' && bulkOffer('retry', filter), !['done', 'cancelled', 'failed'].includes(status) && bulkOffer('cancel', filter)].filter(Boolean)
}

const pages = pager()

function entityList(route, hasWorkflows) {
  const { reply, fault } = entities.get({ of: route.supervisor, workflows: hasWorkflows || undefined, status: route.status, where: route.where, after: pages.cursor(hashOf(route)) })
  const rows = list(reply?.rows)
  const onsubmit = event => {
    event.preventDefault()
    location.hash = hashOf({ ...route, where: event.target.where.value.trim() })
    entities.reload()
  }
  return [
    h('form', { key: hashOf(route), class: 'conditions', onsubmit },
      h('input', { name: 'where', type: 'search', value: route.where ?? '', 'aria-label': 'conditions', placeholder: 'Conditions, such as status=held seats>2', spellcheck: 'false', autocomplete: 'off' }),
      h('button', {}, 'Search')),
    hasWorkflows && actionBar(hashOf(route), rows.length > 0 ? bulkOffers(route) : []),
    h('div', { key: 'list', class: 'scrolls' }, !reply ? fault ? empty(fault) : loading() : rows.length > 0 ? entityTable(rows, hasWorkflows) : empty(reply.text ?? ['Nothing matches', reply.reading && [' ', h('code', {}, reply.reading)], '.'])),
    pages.buttons(entities, 'Previous', 'Next')]
}

/** `running` renders the supervisor's processes. */
export function supervisorPage(route, running) {
  const path = route.supervisor, entry = list(state.now.work).find(one => one.path === path) ?? { path }, tree = treeOf(path)
  if (!tree) return empty(`No supervisor named ${idOf(path)} is running.`)
  const counted = entry.workflows && summary.get({ of: path }).reply
  const causes = list(counted?.causes)
  const recent = timings.get({ of: path }).reply
  const tile = (label, value) => h('li', {}, h('small', {}, label), h('p', {}, value))
  const timing = timingCells(entry.timing ?? { rate: tree.work.rate })
  return h('div', { key: 'supervisor' },
    h('header', { class: 'page-title' }, h('h1', {}, idOf(path)), h('span', { class: 'dim' }, `${entry.workflows ? 'workflows' : entry.has_entities ? 'entities' : 'children'}: ${population(tree)}`),
      link({ why: path }, { class: 'go' }, 'Supervision')),
    h('ul', { class: 'tiles' }, ['per second', 'median', 'p99', 'errors/s'].map((label, i) => tile(label, timing[i])), tile('backlog', backlog(entry))),
    h('div', { class: 'columns' },
      h('section', { class: 'stack' }, entry.workflows && statusTabs(route, counted), entityList(route, entry.workflows !== undefined)),
      h('div', { class: 'main' },
        causeList(causes.filter(cause => !route.status || cause.problem === route.status)),
        timingCard('Operations', list(recent?.operation), LATENCY_NOTE), timingCard('Steps', list(recent?.step)), timingCard('Outgoing HTTP', list(recent?.http_client)),
        slowestCard(list(recent?.slowest)))),
    h('section', { class: 'below' }, h('h2', {}, 'Processes'), running(tree)))
}

// ------------------------------------------------------------------------------------------------------------------ search --

const hasCondition = text => /[<>=]/.test(text)

/** Returns the route for the search box's text: "orders status=held" is a query, and anything else an id. */
export function routeOfSearch(text) {
  const entry = list(state.now?.work).find(({ path }) => text.startsWith(`${idOf(path)} `))
  const where = entry && text.slice(idOf(entry.path).length).trim()
  return where && hasCondition(where) ? { supervisor: entry.path, where } : { search: text }
}

const gaveUpNote = ({ path, at, reason }) => h('small', { class: 'note crash' }, `${path} gave up at ${clock(at)}: ${reason}`)

const resultRow = child => h('li', { key: child.path }, whyLink(child.path, childSign(child.path, child), h('b', {}, child.path),
  h('span', { class: 'text dim' }, [statusOf(child), ...mishaps(child)].filter(Boolean).join(', '), problemsOf(child.path).map(problemNote),
    child.gave_up && child.gave_up.reason !== child.last_crash?.reason && gaveUpNote(child.gave_up), child.last_crash && crashNote(child.last_crash))))

const lostNodes = () => list(state.now.nodes).filter(node => node.status === 'lost')
const lossOf = node => `${node.name} was lost at ${clock(node.since)} (${node.reason})`

/**
 * Searches the supervisors that the page has listed earlier and that have since disappeared. Returns rows for
 * their children that match `text`. A supervisor is searched only if its node was lost, or if it has
 * disappeared because of a reported problem.
 */
function goneRows(text, found) {
  return [...state.seen.values()].filter(tree => !treeOf(tree.path)).flatMap(tree => {
    const lost = lostNodes().find(node => node.id === tree.node)
    const problem = list(state.now.problems).find(({ path }) => path && `${tree.path}/`.startsWith(`${path}/`))
    const cause = lost ? `node ${lossOf(lost)}` : problem && `${labelOf(problem.subject)}: ${problem.cause}`
    return list(tree.children).map(child => pathIn(tree, child))
      .filter(path => cause && [path, idOf(path)].includes(text) && !found.some(one => one.path === path))
      .map(path => h('li', { key: path }, h('span', { class: 'row' }, sign('gone'), h('b', {}, path),
        h('span', { class: 'text dim' }, 'gone', h('small', { class: 'note crash' }, cause)))))
  })
}

const lostNote = node => h('p', { class: 'banner' }, sign('lost'), `Node ${lossOf(node)}, so the children of its own supervisors are gone.`)

const silentNote = ({ node, why }) => h('p', { class: 'banner' }, sign('silent'), `Node ${short(node)} ${why}, so its children were not searched.`)

export function search({ search: text }) {
  const { reply, fault } = results.get({ text })
  const found = list(reply?.found), silent = list(reply?.silent)
  const rows = [...found.map(resultRow), ...goneRows(text, found)]
  if (rows.length === 1 && found[0]?.is_entity) location.replace(hashOf({ entity: found[0].path }))
  const row = (route, ...inside) => h('li', {}, link(route, { class: 'why' }, inside))
  const queries = hasCondition(text) ? list(state.now.work) : []
  return h('div', { key: 'search', class: 'stack' }, h('header', { class: 'page-title' }, h('h1', {}, 'Search')), silent.map(silentNote),
    !reply ? fault ? empty(fault) : loading()
      : rows.length > 0 ? h('ul', { class: 'findings' }, rows)
        : queries.length === 0 && [lostNodes().map(lostNote), empty(reply.text ?? [silent.length + lostNodes().length > 0 ? 'Nothing on the other nodes has the id ' : 'Nothing has the id ', h('b', {}, text), '. To search by state, enter a supervisor and conditions, such as: orders status=held'])],
    queries.length > 0 && [h('h2', {}, 'Search with these conditions in'),
      h('ul', { class: 'findings' }, queries.map(({ path }) => row({ supervisor: path, where: text }, h('b', {}, idOf(path)), h('code', { class: 'text dim' }, text))))])
}
