// format.js - numbers, times and reasons as text.

/** Formats an integer with commas. Intl.NumberFormat is avoided, because it takes 30 ms to initialize. */
export const number = value => String(Math.round(value ?? 0)).replace(/\B(?=(\d{3})+$)/g, ',')
export const plural = (count, one, many = one + 's') => `${number(count)} ${count === 1 ? one : many}`
export const perSecond = rate => rate === 0 || rate >= 10 ? number(rate) : rate >= 0.1 ? rate.toFixed(1) : '< 0.1'
/** An empty Lua table may arrive as an object. */
export const list = value => Array.isArray(value) ? value : Object.values(value || {})
export const capital = text => text[0].toUpperCase() + text.slice(1)
export const short = node => String(node ?? '').replace(/@.*/, '')

/** The first segment of a path, and the id that its last segment stands for; see runtime/path.lua. */
export const rootOf = path => path.split('/')[0]
export const idOf = path => path.split('/').pop().replace(/%2F|%25/g, escaped => escaped === '%25' ? '%' : '/')

export const pathIn = (tree, child) => `${tree.path}/${child.id.replace(/%/g, '%25').replace(/\//g, '%2F')}`

/** A path for display. A generated id such as sup_7@box-1@10.0.0.1:4369 becomes "sup_7 on box-1". */
export const labelOf = path => path.replace(/^(sup_\d+)@([^@]+)@[^/]*/, '$1 on $2')

/** A word as a shell needs it. */
export const quoted = word => /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`

/** Like `duration`, with milliseconds for a short time. */
export const span = ms => ms < 1000 ? `${ms < 10 ? Number(ms.toPrecision(2)) : Math.round(ms)} ms` : duration(ms)

export function duration(ms) {
  const s = ms / 1000
  if (s < 10) return `${Math.max(0, s).toFixed(1)} s`
  if (s < 120) return `${Math.floor(s)} s`
  if (s < 7200) return `${Math.floor(s / 60)} min`
  if (s < 172800) return `${Math.floor(s / 3600)} h`
  return `${Math.floor(s / 86400)} days`
}

export function bytes(count) {
  if (count < 10240) return `${Math.round(count)} B`
  if (count < 10485760) return `${Math.round(count / 1024)} KiB`
  return `${number(Math.round(count / 1048576))} MiB`
}

export function clock(ms) {
  const at = new Date(ms)
  const time = at.toTimeString().slice(0, 8)
  return at.toDateString() === new Date().toDateString() ? time : `${at.toLocaleDateString()} ${time}`
}

/** An exit reason or an error as text. */
export function reason(value) {
  if (value === null || value === undefined) return ''
  if (typeof value !== 'object') return String(value)
  if (value.code === 'max_restarts_exceeded' && value.cause) return `${value.code}: ${reason(value.cause)}`
  return reason(value.message ?? value.code ?? value.cause ?? JSON.stringify(value))
}
