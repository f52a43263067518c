// Numbers, times and long texts as people read them.

/** An event can have megabytes, whose layout would freeze the page. */
const CHARACTERS_MAX = 100_000

export const count = new Intl.NumberFormat("en", { maximumFractionDigits: 1 }).format
export const compact = new Intl.NumberFormat("en", {
  notation: "compact",
  maximumSignificantDigits: 3,
}).format
const dates = new Intl.DateTimeFormat(undefined, {
  dateStyle: "medium",
  timeStyle: "medium",
  hourCycle: "h23",
})

/** @param {number} number @param {string} noun */
export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(Math.floor(Math.log2(bytes || 1) / 10), 4)
  const value = bytes / 1024 ** power
  return `${value.toFixed(power && value < 10 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`
}

/** @param {number} seconds */
export function duration(seconds) {
  const [days, hours, minutes] = [86_400, 3600, 60].map(unit => Math.floor(seconds / unit))
  if (days) return `${days} d ${hours % 24} h`
  if (hours) return `${hours} h ${minutes % 60} min`
  if (0 < seconds && seconds < 1) return `${Math.round(seconds * 1000)} ms`
  return minutes ? `${minutes} min` : `${count(seconds)} s`
}

/** @param {number} ms */
export const latency = ms => (ms < 1000 ? `${compact(ms)} ms` : `${compact(ms / 1000)} s`)

/** @param {string | number} time */
export const date = time => dates.format(new Date(time))

/** @param {string | number} time */
export const clock = time => new Date(time).toTimeString().slice(0, 8)

/** A time, with its date unless that is today. @param {string} time */
export const moment = time =>
  new Date(time).toDateString() === new Date().toDateString() ? clock(time) : date(time)

/** @param {string} text */
export function clipped(text) {
  const omitted = text.length - CHARACTERS_MAX
  if (omitted <= 0) return text
  return `${text.slice(0, CHARACTERS_MAX)}\n… ${count(omitted)} more characters are not shown`
}

/** @param {unknown} value */
export const json = value => clipped(JSON.stringify(value, null, 2))
