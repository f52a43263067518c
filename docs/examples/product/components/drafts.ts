// What the user has entered and not sent. The tab's `sessionStorage` has a copy for a reload.
import { useSyncExternalStore } from "react"

const drafts = new Map<string, unknown>()
/** The keys of the drafts for which the storage was full or forbidden. */
const unstored = new Set<string>()
const listeners = new Set<() => void>()

function subscribe(listener: () => void) {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

/** Like `useState`. A key begins with its chat's id, and `undefined` discards the draft. */
export function useDraft<Value>(key: string) {
  const read = () => drafts.get(key) as Value | undefined
  const draft = useSyncExternalStore(subscribe, read, () => undefined)
  return [draft, (value?: Value) => write(key, value)] as const
}

function write(key: string, value?: unknown) {
  if (value === undefined) drafts.delete(key)
  else drafts.set(key, value)
  unstored.delete(key)
  try {
    sessionStorage.removeItem(`draft:${key}`)
    if (value !== undefined) sessionStorage.setItem(`draft:${key}`, JSON.stringify(value))
  } catch {
    if (value !== undefined) unstored.add(key)
  }
  for (const listener of listeners) listener()
}

/** Restores this user's drafts, and erases what the tab has stored for another user. */
export function loadDrafts(user: string) {
  drafts.clear()
  unstored.clear()
  try {
    if (sessionStorage.getItem("user") !== user) sessionStorage.clear()
    if (user) sessionStorage.setItem("user", user)
    for (const [name, json] of Object.entries(sessionStorage)) {
      if (name.startsWith("draft:")) drafts.set(name.slice("draft:".length), JSON.parse(json))
    }
  } catch {
    // The browser forbids storage, so drafts last only as long as the page.
  }
  for (const listener of listeners) listener()
}

export function discardDrafts(chatId: string) {
  for (const key of drafts.keys()) if (key.startsWith(`${chatId}/`)) write(key)
}

export const hasDrafts = () => drafts.size > 0
export const hasUnstoredDrafts = () => unstored.size > 0
