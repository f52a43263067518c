"use client"
import { createContext, use, useEffect, useMemo, useState, type ReactNode } from "react"
import { StarciteChatTransport } from "starcite/ai"
import { useClient } from "./client-provider.tsx"
import { hasUnstoredDrafts } from "./drafts.ts"
import { isReloadForced } from "./reload.ts"

export type StartedChat = { transport: StarciteChatTransport; title: string }
type Transports = {
  transports: Map<string, StarciteChatTransport>
  hasAnyInput: () => boolean
  /** The new chats of this page, whose first message may not have arrived. */
  started: StartedChat[]
  addStarted: (chat: StartedChat) => void
}

const Context = createContext<Transports | null>(null)

export function useTransports() {
  return use(Context)!
}

/** Whether the transport has a message that only this page knows. */
export function hasInput(transport: StarciteChatTransport) {
  const details = Object.values(transport.getState().details)
  return details.some(detail => detail && ["queued", "sending", "unsent"].includes(detail.status))
}

/** A transport outlives its chat's page, so its messages are still there when the user returns. */
export function useTransport(id: string) {
  const starcite = useClient()
  const { transports } = useTransports()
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
  const [started, setStarted] = useState<StartedChat[]>([])
  const hasAnyInput = () => transports.values().some(hasInput)
  function addStarted(chat: StartedChat) {
    const others = started.filter(({ transport }) => transport !== chat.transport)
    setStarted([chat, ...others.filter(({ transport }) => hasInput(transport))])
  }
  useEffect(() => {
    function askFirst(event: BeforeUnloadEvent) {
      if (!isReloadForced && (hasAnyInput() || hasUnstoredDrafts())) event.preventDefault()
    }
    addEventListener("beforeunload", askFirst)
    return () => removeEventListener("beforeunload", askFirst)
  })
  return <Context value={{ transports, hasAnyInput, started, addStarted }}>{children}</Context>
}
