// Waits that a signal cancels.
import { reasonOf } from "./signals.js"

/** What waits for each signal. Node warns of a leak at more than ten listeners. @type {WeakMap<AbortSignal, Set<() => void>>} */
const cancels = new WeakMap()

/**
 * Calls `cancel` once the signal has aborted, unless the returned function is called first.
 * @param {AbortSignal | undefined} signal @param {() => void} cancel @returns {() => void}
 */
export function onAbort(signal, cancel) {
  if (signal?.aborted) cancel()
  if (!signal || signal.aborted) return () => {}
  const all = cancels.get(signal) ?? new Set()
  if (!cancels.has(signal)) {
    signal.addEventListener("abort", () => all.forEach(other => other()), { once: true })
  }
  cancels.set(signal, all.add(cancel))
  return () => void all.delete(cancel)
}

/** Rejects as soon as the signal aborts. @type {<T>(signal: AbortSignal | undefined, promise: Promise<T>) => Promise<T>} */
export const unless = (signal, promise) => {
  if (!signal) return promise
  return new Promise((resolve, reject) => {
    const forget = onAbort(signal, () => reject(reasonOf(signal)))
    promise.then(
      value => (forget(), resolve(value)),
      error => (forget(), reject(error)),
    )
  })
}

/** @param {number} ms @param {AbortSignal} [signal] */
export const pause = (ms, signal) => {
  /** @type {any} */ let timer
  return unless(signal, new Promise(resolve => (timer = setTimeout(resolve, ms)))).finally(() =>
    clearTimeout(timer),
  )
}
