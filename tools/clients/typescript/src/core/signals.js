// Aborts, also where signals have neither `reason` nor `throwIfAborted`, as in React Native.

/** React Native has no `DOMException`. @param {string} message @returns {Error} */
export function abortError(message) {
  if (typeof DOMException === "function") return new DOMException(message, "AbortError")
  return Object.assign(new Error(message), { name: "AbortError" })
}

/** Aborts with a reason, which the signal keeps. @param {AbortController} controller @param {unknown} reason */
export function abortWith(controller, reason) {
  if (!("reason" in controller.signal)) Object.assign(controller.signal, { reason })
  controller.abort(reason)
}

/** @param {AbortSignal} signal one that has aborted @returns {unknown} */
export function reasonOf(signal) {
  return "reason" in Object(signal) ? signal.reason : abortError("The operation was aborted")
}

/** @param {AbortSignal | undefined} signal */
export function throwIfAborted(signal) {
  if (signal?.aborted) throw reasonOf(signal)
}
