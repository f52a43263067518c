"use client"
import { useEffect, useState } from "react"
import { loadDrafts } from "./drafts.ts"
import { forceReload } from "./reload.ts"

/** Removes a user from every tab at a sign-out. Only a reload drops the HTML of their chats. */
export function TabSync({ user = "" }: { user?: string }) {
  const [firstUser] = useState(user)
  useEffect(() => {
    loadDrafts(user)
    // Tabs share the cookie.
    const channel = new BroadcastChannel("user")
    channel.postMessage(user)
    channel.onmessage = ({ data }) => data !== user && forceReload()
    // The Back button can revive a page that has missed those messages.
    const reloadIfRevived = (event: PageTransitionEvent) => event.persisted && forceReload()
    addEventListener("pageshow", reloadIfRevived)
    if (user !== firstUser) forceReload()
    return () => {
      channel.close()
      removeEventListener("pageshow", reloadIfRevived)
    }
  }, [user, firstUser])
  return null
}
