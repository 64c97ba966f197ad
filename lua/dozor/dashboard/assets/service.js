// service.js - the service's own metrics: HTTP requests by server and route, the store, and the program's metrics.

import { h } from './dom.js'
import { list, number, plural, short, span } from './format.js'
import { resource } from './data.js'
import { empty, loading, nodeMark, tableRow } from './parts.js'

const WINDOW_MS = 60000 // rates and latencies cover the last minute, or the time since the view was opened
const MOST_ROWS = 200
const CLASSES = 5 // the first cells of a route count its responses by the first digit of their status

const metrics = resource('metrics', 2000)

// ----------------------------------------------------------------------------------------------------------------- numbers --

let samples = []

const keyOf = (node, metric, series) => JSON.stringify([node, metric.name, series.labels])

function eachSeries(reply, visit) {
  for (const { node, value } of list(reply.nodes)) {
    for (const metric of list(value)) for (const series of list(metric.series)) visit(node, metric, series)
  }
}

/** Records the reply as a sample. Returns the oldest sample in the window, or null if there is only one. */
function baseline(reply) {
  if (samples.at(-1)?.time !== reply.time) {
    const cells = new Map()
    eachSeries(reply, (node, metric, series) => cells.set(keyOf(node, metric, series), series.cells))
    const nodes = new Set(list(reply.nodes).map(entry => entry.node))
    samples = [...samples.filter(sample => reply.time - sample.time <= WINDOW_MS), { time: reply.time, cells, nodes }]
  }
  return samples.length > 1 ? samples[0] : null
}

/** Returns one row per series, summed over the nodes unless `byNode` is set. `recent` is the increase within the window. */
function rowsOf(reply, base, wanted, byNode) {
  const rows = new Map()
  eachSeries(reply, (node, metric, series) => {
    if (!wanted(metric)) return
    const key = keyOf(byNode ? node : '', metric, series), cells = series.cells
    if (!rows.has(key)) rows.set(key, { key, node, metric, labels: list(series.labels), total: cells.map(() => 0), recent: cells.map(() => 0) })
    const row = rows.get(key), before = base?.nodes.has(node) ? base.cells.get(keyOf(node, metric, series)) || [] : cells
    const restarted = cells.some((value, i) => (i > 0 || metric.type !== 'histogram') && value < before[i])
    cells.forEach((value, i) => {
      row.total[i] += value
      row.recent[i] += value - (restarted ? 0 : before[i] || 0)
    })
  })
  return [...rows.values()].sort((a, b) => a.key < b.key ? -1 : 1)
}

const sum = counts => counts.reduce((a, b) => a + b, 0)

/** Interpolates within a bucket, as Prometheus does. */
function quantile(share, bounds, counts, asText) {
  let rank = share * sum(counts)
  if (rank === 0 || bounds.length === 0) return '–'
  for (let i = 0; i < bounds.length; i++) {
    const from = bounds[i - 1] ?? Math.min(0, bounds[0])
    if (rank <= counts[i]) return asText(from + (bounds[i] - from) * rank / counts[i])
    rank -= counts[i]
  }
  return `> ${asText(bounds.at(-1))}`
}

const decimal = value => Math.abs(value) >= 100 ? number(value) : String(Number(value.toPrecision(3)))
const seconds = s => span(s * 1000)

// ------------------------------------------------------------------------------------------------------------------ tables --

function table(title, heads, rows, cellsOf) {
  return rows.length > 0 && h('section', { key: title, 'aria-label': title }, h('h2', {}, title),
    h('div', { class: 'scrolls' }, h('table', { class: 'metrics' },
      h('thead', {}, h('tr', {}, heads.map(head => h('th', {}, head)))),
      h('tbody', {}, rows.slice(0, MOST_ROWS).map(row => tableRow(row.key, heads, cellsOf(row)))))),
    rows.length > MOST_ROWS && h('small', {}, `${number(rows.length - MOST_ROWS)} more rows are available at /metrics.`))
}

function requestCells(row, rate) {
  const bounds = list(row.metric.buckets), recent = row.recent.slice(CLASSES + 1), errors = row.recent[CLASSES - 1]
  return [h('b', {}, row.labels[1]), row.labels[0], rate(sum(recent)), errors > 0 ? h('b', { class: 'failing' }, rate(errors)) : rate(0),
    quantile(0.5, bounds, recent, seconds), quantile(0.99, bounds, recent, seconds),
    number(sum(row.total.slice(0, CLASSES))), number(row.total[CLASSES - 2]), number(row.total[CLASSES - 1])]
}

function valueCells(row, rate) {
  const { type, name } = row.metric, asText = name.endsWith('_seconds') ? seconds : decimal
  if (type === 'gauge') return [asText(row.total[0]), '', '', '']
  if (type === 'counter') return [decimal(row.total[0]), rate(row.recent[0]), '', '']
  const bounds = list(row.metric.buckets), recent = row.recent.slice(1)
  return [plural(sum(row.total.slice(1)), 'sample'), rate(sum(recent)), quantile(0.5, bounds, recent, asText), quantile(0.99, bounds, recent, asText)]
}

const nameOf = row => h('b', { title: row.metric.help }, row.metric.name)
const labelsOf = row => list(row.metric.labels).map((name, i) => `${name}=${row.labels[i]}`).join(' ')
const VALUES = ['value', 'per second', 'median', 'p99']

export function service() {
  const reply = metrics.get({}).reply
  if (!reply) return h('div', { key: 'service' }, metrics.fault ? empty(metrics.fault) : loading())
  const base = baseline(reply)
  const rate = count => base ? decimal(count * 1000 / (reply.time - base.time)) : '–'
  const routes = rowsOf(reply, base, metric => metric.type === 'requests').filter(row => sum(row.total) > 0)
  const store = rowsOf(reply, base, metric => metric.name.startsWith('dozor_store_'), true)
  const own = rowsOf(reply, base, metric => !metric.name.startsWith('dozor_'))
  return h('div', { key: 'service', class: 'wide service' },
    routes.length === 0 && h('section', {}, h('h2', {}, 'Requests'), empty('No http_server has handled a request yet.')),
    table('Requests', ['route', 'server', 'per second', 'errors/s', 'median', 'p99', 'total', '4xx', '5xx'], routes, row => requestCells(row, rate)),
    table('Store', ['metric', 'node', ...VALUES], store, row => [nameOf(row), [nodeMark(row.node), short(row.node)], ...valueCells(row, rate)]),
    table('Your metrics', ['metric', 'labels', ...VALUES], own, row => [nameOf(row), labelsOf(row), ...valueCells(row, rate)]),
    h('small', {}, 'Requests and your metrics are summed over all nodes. Rates and latencies are measured while this view is open, over the last minute. Errors are 5xx responses.'))
}
