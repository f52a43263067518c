import { useSyncExternalStore } from "react"
import type { SessionRecord } from "starcite"
import { ChatLink } from "./chat-link.tsx"
import { hasInput, useTransports, type StartedChat } from "./transport-provider.tsx"

/** Starcite lists a chat only once its first message has arrived. */
export function UnsentChats({ stored = [] }: { stored?: SessionRecord[] }) {
  return useTransports()
    .started.filter(({ transport }) => !stored.some(({ id }) => id === transport.id))
    .map(chat => <UnsentChat key={chat.transport.id} {...chat} />)
}

function UnsentChat({ transport, title }: StartedChat) {
  const isUnsent = useSyncExternalStore(transport.subscribe, () => hasInput(transport))
  if (!isUnsent) return null
  return (
    <ChatLink id={transport.id} title={title}>
      <small>Not sent yet</small>
    </ChatLink>
  )
}
