"use client"
import { useEffect } from "react"
import { forceReload } from "./reload.ts"

/** Tabs share the cookie, so a sign-out in one tab must reload the others. */
export function TabSync({ user = "" }: { user?: string }) {
  useEffect(() => {
    const channel = new BroadcastChannel("user")
    channel.onmessage = ({ data }) => {
      if (data !== user) forceReload()
    }
    channel.postMessage(user)
    return () => channel.close()
  }, [user])
  return null
}
