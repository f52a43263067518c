"use client"
import { createContext, use, useEffect, useMemo, useState, type ReactNode } from "react"
import { StarciteChatTransport } from "starcite/ai"
import { useClient } from "./client-provider.tsx"
import { isReloadForced } from "./reload.ts"

const Context = createContext<Map<string, StarciteChatTransport> | null>(null)

/** Whether the transport has a message that only this page knows. */
function hasInput(transport: StarciteChatTransport) {
  const details = Object.values(transport.getState().details)
  return details.some(detail => detail && ["queued", "sending", "unsent"].includes(detail.status))
}

/** A transport outlives its chat's page, so its messages are still there when the user returns. */
export function useTransport(id: string) {
  const starcite = useClient()
  const transports = use(Context)!
  return useMemo(() => {
    const transport = transports.get(id) ?? new StarciteChatTransport(starcite, id, { queue: true })
    for (const other of transports.values()) {
      if (!other.isLoaded && !hasInput(other)) transports.delete(other.id)
    }
    transports.set(id, transport)
    return transport
  }, [starcite, transports, id])
}

export function TransportProvider({ children }: { children: ReactNode }) {
  const [transports] = useState(() => new Map<string, StarciteChatTransport>())
  useEffect(() => {
    function askFirst(event: BeforeUnloadEvent) {
      if (!isReloadForced && [...transports.values()].some(hasInput)) event.preventDefault()
    }
    addEventListener("beforeunload", askFirst)
    return () => removeEventListener("beforeunload", askFirst)
  }, [transports])
  return <Context value={transports}>{children}</Context>
}
