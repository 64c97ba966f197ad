// app.js - the layout of the page: the header, the selected view and the side panel.

import { h, showKeepingFocus } from './dom.js'
import { capital, clock, duration, number, plural, short } from './format.js'
import { dropUnused, follow, isCurrent, oldSince, onChange, refresh, reloadAll, state } from './data.js'
import { forgetAction } from './actions.js'
import { assignColours, hashOf, sign } from './parts.js'
import { entity } from './entity.js'
import { overview, supervisors } from './overview.js'
import { enter, events, logView, processes } from './lists.js'
import { service } from './service.js'
import { panel } from './why.js'
import { routeOfSearch, search, supervisorPage } from './work.js'

const TABS = { overview, service, processes, events, log: logView }
const VIEWS = { ...TABS, entity, search, supervisor: route => supervisorPage(route, tree => supervisors([tree], render)) }
const WORDS = { healthy: 'Healthy', degraded: 'Degraded', down: 'Down' }

let view = 'overview', route = { overview: '' }, target = null, opener = null, waiting = false

function render() {
  // A hidden tab gets no animation frames, but its title is still seen.
  document.title = !isCurrent() ? `${noHealth()} – dozor` : state.now.state === 'healthy' ? 'dozor' : `${WORDS[state.now.state]} – dozor`
  if (waiting) return
  waiting = true
  requestAnimationFrame(() => {
    waiting = false
    showKeepingFocus(document.getElementById('app'), page().filter(Boolean))
    dropUnused()
  })
}

// ------------------------------------------------------------------------------------------------------------- the header --

const noHealth = () => state.fault?.isRefusal ? 'No access' : state.fault ? 'Lost contact' : 'Updating'

function sentence(now) {
  if (!isCurrent()) return h('div', { class: 'state-of-all unknown', role: 'status' }, sign('unknown'), h('b', {}, noHealth()), h('span', {}, 'health unknown'))
  const since = now.since ? ` since ${clock(now.since)} (${duration(now.time - now.since)})` : ''
  return h('div', { class: `state-of-all ${now.state}`, role: 'status' }, sign(now.state), h('b', {}, WORDS[now.state] + since),
    h('span', {}, `${number(now.up)} of ${plural(now.nodes_known, 'node')} up`),
    h('span', {}, `${number(now.running)} of ${plural(now.children, 'child', 'children')} running`))
}

function head() {
  const now = state.now, since = oldSince()
  const how = since ? `as of ${clock(since)}` : state.fault ? 'not connected' : now && state.live ? 'live' : 'connecting'
  return h('header', { key: 'head', class: 'head-of-page' },
    h('a', { class: 'logo', href: '#' }, h('img', { src: 'icon.svg', alt: '', width: 26, height: 26 }), 'dozor'),
    (now || state.fault) && sentence(now),
    h('span', { class: `how ${how === 'live' ? 'ok' : 'off'}`, title: now ? `as seen from ${now.node}` : '' },
      now?.is_read_only && h('span', { key: 'access', class: 'pill dim' }, 'read-only'), h('i', { 'aria-hidden': 'true' }), how,
      now && h('span', { class: 'dim' }, ` on ${short(now.node)}`)))
}

function onsubmit(event) {
  event.preventDefault()
  const text = event.target.text.value.trim()
  if (text) location.hash = hashOf(routeOfSearch(text))
  reloadAll() // the search may be the same as before
}

const tabs = () => h('nav', { key: 'tabs' },
  Object.keys(TABS).map(name => h('a', { href: `#${name}`, 'aria-current': name === view ? 'page' : undefined }, capital(name))),
  h('form', { class: 'find', role: 'search', onsubmit }, h('input', { name: 'text', type: 'search', 'aria-label': 'search', spellcheck: 'false', autocomplete: 'off',
    placeholder: 'Find an id, or: orders status=held' })))

function fault() {
  if (!state.fault) return null
  const { message, isRefusal } = state.fault
  const words = capital(message).split('`').map((part, i) => i % 2 ? h('code', {}, part) : part)
  return h('div', { key: 'fault', class: 'fault', role: 'alert' }, sign('down'), h('p', {}, h('b', {}, noHealth(), '. '), words, '. ',
    state.now && `Showing data from ${clock(state.receivedAt)}. `, !isRefusal && 'The page will update when a node responds.'))
}

function page() {
  if (state.now) assignColours()
  document.body.classList.toggle('stale', !isCurrent())
  const views = state.now ? [h('main', { key: 'main' }, VIEWS[view](route, render)), target && panel(target, hashOf(route))] : []
  return [head(), tabs(), fault(), ...views]
}

// ---------------------------------------------------------------------------------------------------------------- navigation --

/**
 * Applies the URL fragment: "#entity=orders/7" selects a view, and "#why=meters/c-17" opens the panel beside the current view.
 * The fragment then names both, so that they survive a reload.
 */
function go() {
  const params = new URLSearchParams(location.hash.slice(1))
  const selected = params.get('why') || null, [name] = params.keys()
  params.delete('why')
  if (name !== 'why') {
    const isKnown = Object.hasOwn(VIEWS, name), subject = route[view]
    if (name !== view || params.get(name) !== subject) scrollTo(0, 0)
    view = isKnown ? name : 'overview'
    route = isKnown ? Object.fromEntries(params) : { overview: '' }
  }
  if (selected) history.replaceState(null, '', hashOf({ ...route, why: selected }))
  enter(hashOf(route))
  forgetAction()
  if (selected && !target) opener = document.activeElement
  const moved = selected !== target
  target = selected
  if (target && moved) {
    state.selected = target
    refresh()
  }
  render()
  if (moved) requestAnimationFrame(() => (target ? document.querySelector('.panel') : opener?.isConnected ? opener : null)?.focus({ preventScroll: true }))
}

addEventListener('hashchange', go)
addEventListener('keydown', event => { if (event.key === 'Escape' && target) location.hash = hashOf(route) })

onChange(render)
go()
refresh()
follow()
