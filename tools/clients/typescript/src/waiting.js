// Waits that a signal cancels.

/** What waits for each signal. Node warns of a leak at more than ten listeners. @type {WeakMap<AbortSignal, Set<() => void>>} */
const cancels = new WeakMap()
/** Rejects as soon as the signal aborts. @type {<T>(signal: AbortSignal | undefined, promise: Promise<T>) => Promise<T>} */
export const unless = (signal, promise) =>
  new Promise((resolve, reject) => {
    const cancel = () => reject(signal?.reason)
    if (signal?.aborted) cancel()
    const all = (signal && cancels.get(signal)) ?? new Set()
    if (signal && !cancels.has(signal)) signal.addEventListener("abort", () => all.forEach(other => other()), { once: true })
    if (signal) cancels.set(signal, all.add(cancel))
    promise.then(resolve, reject).finally(() => all.delete(cancel))
  })

/** @param {number} ms @param {AbortSignal} [signal] */
export const pause = (ms, signal) => {
  /** @type {any} */ let timer
  return unless(signal, new Promise(resolve => (timer = setTimeout(resolve, ms)))).finally(() => clearTimeout(timer))
}
