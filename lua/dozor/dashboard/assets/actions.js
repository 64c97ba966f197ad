// actions.js - buttons that change something. Each asks for a confirmation, and the read-only key gets none.

import { h } from './dom.js'
import { capital, labelOf, plural } from './format.js'
import { act, changed, refresh, reloadAll, state } from './data.js'

/** The action in progress. `scope` identifies its buttons, and `phase` is "preparing", "asking", "running" or "done". */
let current = null

async function advance(action, phase, work) {
  current = Object.assign(action, { phase })
  changed()
  try {
    Object.assign(action, await work())
  } catch (error) {
    Object.assign(action, { phase: 'done', result: { ok: false, text: error.message } })
  }
  changed()
}

const perform = action => advance(action, 'running', async () => {
  const result = await action.run()
  refresh()
  reloadAll()
  return { phase: 'done', result }
})

export const forgetAction = () => { if (current?.phase !== 'running') current = null }

/** Renders buttons. Each of `offers` is { label, prepare }, where prepare() returns { question, yes, run } or a { result }. */
export function actionBar(scope, offers) {
  if (state.now.is_read_only) return null
  const action = current?.scope === scope ? current : {}
  const isBusy = action.phase === 'preparing' || action.phase === 'running'
  const choose = ({ label, prepare }) => advance({ scope, label }, 'preparing', async () => {
    const plan = await prepare()
    return { ...plan, phase: plan.result ? 'done' : 'asking' }
  })
  // Ignore the second click of a double click. If that click came before the page was redrawn, it would run
  // the action twice. If it landed on a confirmation button that had just appeared, it would confirm the
  // action by accident.
  const confirm = event => { if (action.phase === 'asking' && event.detail < 2) perform(action) }
  const buttons = action.phase === 'asking'
    ? [h('span', { class: 'question' }, action.question), h('button', { key: 'yes', class: 'yes', onclick: confirm }, action.yes),
        h('button', { key: 'no', 'data-default': true, onclick: () => { forgetAction(); changed() } }, 'No')]
    : offers.map(offer => h('button', { key: offer.label, disabled: isBusy, onclick: () => choose(offer) }, offer.label, isBusy && action.label === offer.label && ' …'))
  return [buttons.length > 0 && h('div', { key: 'actions', class: `actions ${action.phase === 'asking' ? 'asking' : ''}`, role: 'group', 'aria-label': 'actions', tabindex: -1 }, buttons),
    action.result && h('p', { key: 'result', class: `result ${action.result.ok ? '' : 'bad'}`, role: 'status' }, action.result.text)]
}

const DOES = {
  restart: 'The child will be stopped and started again.',
  stop: 'The child will stay stopped until you start it.',
  start: 'The child will be started again.',
  kill: 'The process will be killed immediately, without calling terminate.',
  retry: 'The step that has failed will run again now.',
  cancel: 'The cancellation will be raised at the next step that can be cancelled.'
}

const offer = (name, path, to) => ({
  label: capital(name),
  prepare: () => ({ question: [`${capital(name)} `, h('bdi', {}, labelOf(to)), `? ${DOES[name]}`], yes: `Yes, ${name}`, run: () => act(path, { to }) })
})

export const childOffer = (name, target) => offer(name, name, target)
export const workflowOffer = (name, path) => offer(name, `workflows/${name}`, path)

/** An offer for all workflows that match `filter`. The node counts them before the question is asked. */
export const bulkOffer = (name, filter) => ({
  label: `${capital(name)} all that match`,
  prepare: async () => {
    const counted = await act(`workflows/${name}`, { ...filter, dry_run: 1 })
    if (!counted.ok) return { result: counted }
    if (counted.matched === 0) return { result: { ok: true, text: `No workflow to ${name} matches.` } }
    const confirmed = { ...filter, bound: counted.bound, counted: counted.matched }
    const many = plural(counted.matched, 'workflow')
    return { question: `${capital(name)} ${many} of ${filter.to}?`, yes: `Yes, ${name} ${many}`, run: () => act(`workflows/${name}`, confirmed) }
  }
})
