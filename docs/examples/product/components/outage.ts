// The client retries silently, so the page learns of an outage from the client's requests.
import { useSyncExternalStore } from "react"

const SLOW_MS = 3000

let isOutage = false
const listeners = new Set<() => void>()

function setOutage(value: boolean) {
  isOutage = value
  for (const listener of listeners) listener()
}

function subscribe(listener: () => void) {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

/** Whether the newest request has failed, or is overdue. */
export function useIsOutage() {
  return useSyncExternalStore(
    subscribe,
    () => isOutage,
    () => false,
  )
}

export const watchedFetch: typeof fetch = async (url, options) => {
  const timer = setTimeout(() => setOutage(true), SLOW_MS)
  try {
    const response = await fetch(url, options)
    setOutage(response.status >= 500)
    return response
  } catch (error) {
    if (!options?.signal?.aborted) setOutage(true)
    throw error
  } finally {
    clearTimeout(timer)
  }
}
