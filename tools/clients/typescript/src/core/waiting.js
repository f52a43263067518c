// Waits that a signal cancels.

/** What waits for each signal. Node warns of a leak at more than ten listeners. @type {WeakMap<AbortSignal, Set<() => void>>} */
const cancels = new WeakMap()
/** Rejects as soon as the signal aborts. @type {<T>(signal: AbortSignal | undefined, promise: Promise<T>) => Promise<T>} */
export const unless = (signal, promise) => {
  if (!signal) return promise
  return new Promise((resolve, reject) => {
    const cancel = () => reject(signal.reason)
    if (signal.aborted) cancel()
    const all = cancels.get(signal) ?? new Set()
    if (!cancels.has(signal)) {
      signal.addEventListener("abort", () => all.forEach(other => other()), { once: true })
    }
    cancels.set(signal, all.add(cancel))
    promise.then(
      value => (all.delete(cancel), resolve(value)),
      error => (all.delete(cancel), reject(error)),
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
