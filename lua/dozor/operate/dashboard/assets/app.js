// app.js - the layout of the page: the header, the selected view and the side panel.

import { h, show } from './dom.js'
import { clock, duration, number, plural, short } from './format.js'
import { follow, onChange, refresh, state } from './data.js'
import { sign } from './parts.js'
import { overview } from './overview.js'
import { events, leave, logView, processes } from './lists.js'
import { metrics, service } from './service.js'
import { about, panel } from './why.js'

const VIEWS = { overview, service, processes, events, log: logView }
const WORDS = { fine: 'Fine', degraded: 'Degraded', down: 'Down' }

let view = 'overview', target = null, opener = null, waiting = false

function render() {
  if (waiting) return
  waiting = true
  requestAnimationFrame(() => {
    waiting = false
    show(document.getElementById('app'), page().filter(Boolean))
  })
}

// ------------------------------------------------------------------------------------------------------------- the header --

function sentence(now) {
  const since = now.since ? ` since ${clock(now.since)} (${duration(now.time - now.since)})` : ''
  return h('div', { class: `state-of-all ${now.state}`, role: 'status' }, sign(now.state), h('b', {}, WORDS[now.state] + since),
    h('span', {}, `${number(now.up)} of ${plural(now.nodes_known, 'node')} up`),
    h('span', {}, `${number(now.running)} of ${plural(now.children, 'child', 'children')} running`))
}

function head() {
  const now = state.now
  const how = state.fault ? 'not responding' : state.live ? 'live' : 'connecting'
  return h('header', { key: 'head', class: 'head-of-page' },
    h('a', { class: 'logo', href: '#' }, h('img', { src: 'icon.svg', alt: '', width: 26, height: 26 }), 'dozor'),
    now && sentence(now),
    h('span', { class: `how ${how === 'live' ? 'ok' : 'off'}`, title: now ? `as seen from ${now.node}` : '' }, h('i', { 'aria-hidden': 'true' }), how,
      now && h('span', { class: 'dim' }, ` on ${short(now.node)}`)))
}

const tabs = () => h('nav', { key: 'tabs' }, Object.keys(VIEWS).map(name =>
  h('a', { href: `#${name}`, 'aria-current': name === view ? 'page' : undefined }, name[0].toUpperCase() + name.slice(1))))

function fault() {
  if (!state.fault) return null
  return h('div', { key: 'fault', class: 'fault', role: 'alert' }, sign('down'), h('p', {}, `${state.fault[0].toUpperCase()}${state.fault.slice(1)}. `,
    state.now ? `Showing data from ${clock(state.receivedAt)}; the page will update when the node responds.` : 'Retrying.'))
}

function page() {
  if (state.now) document.title = state.fault ? 'dozor: not responding' : state.now.state === 'fine' ? 'dozor' : `${WORDS[state.now.state]} – dozor`
  return [head(), tabs(), fault(),
    state.now && h('main', { key: 'main', class: state.fault ? 'old' : '' }, VIEWS[view](render)),
    state.now && panel(render)]
}

// ---------------------------------------------------------------------------------------------------------------- navigation --

/** Applies the URL fragment: "#processes" selects a view, and "#why=meters/c-17" opens the panel beside the current view. */
function go() {
  const word = decodeURIComponent(location.hash.slice(1))
  const selected = word.startsWith('why=') ? word.slice(4) : null
  if (!selected) view = word in VIEWS ? word : 'overview'
  leave(view)
  if (view !== 'service') metrics.hide()
  if (selected && !target) opener = document.activeElement
  const moved = selected !== target
  target = selected
  about(target, render)
  render()
  if (moved) requestAnimationFrame(() => (target ? document.querySelector('.panel') : opener?.isConnected ? opener : null)?.focus({ preventScroll: true }))
}

const close = () => { location.hash = view }
addEventListener('hashchange', go)
addEventListener('keydown', event => { if (event.key === 'Escape' && target) close() })
document.addEventListener('click', event => {
  if (!event.target.closest?.('.close')) return
  event.preventDefault()
  close()
})

onChange(render)
go()
refresh()
follow()
