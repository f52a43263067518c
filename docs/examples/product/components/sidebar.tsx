import { useEffect, useState } from "react"
import type { SessionRecord, Starcite } from "starcite"
import { ChatLink } from "./chat-link.tsx"
import { useClient } from "./client-provider.tsx"

const CHATS_MAX = 50

async function listChats(starcite: Starcite, signal: AbortSignal) {
  const chats: SessionRecord[] = []
  for await (const chat of starcite.list({ order: "recent", limit: CHATS_MAX, signal })) {
    if (chats.push(chat) === CHATS_MAX) break
  }
  return chats
}

async function watchChats(
  starcite: Starcite,
  show: (chats: SessionRecord[]) => void,
  signal: AbortSignal,
) {
  let chats: SessionRecord[] = []
  for await (const { kind, session_id } of starcite.changes({ signal })) {
    const known = chats.find(({ id }) => id === session_id)
    const others = chats.filter(chat => chat !== known)
    // A live answer reports activity every second, which needs no request.
    if (kind === "session.activity" && known) chats = [known, ...others]
    else if (kind === "session.deleted") chats = others
    // This includes `open`, the first change of each connection.
    else chats = await listChats(starcite, signal)
    show(chats)
  }
}

export function Sidebar() {
  const starcite = useClient()
  const [chats, setChats] = useState<SessionRecord[]>()
  const [failure, setFailure] = useState("")
  useEffect(() => {
    if (failure) return
    const watching = new AbortController()
    watchChats(starcite, setChats, watching.signal).catch(error => {
      if (error.code === "client_closed") setChats(undefined)
      else if (!watching.signal.aborted) setFailure(error.message)
    })
    return () => watching.abort()
  }, [starcite, failure])

  return (
    <nav aria-label="Chats">
      {failure && (
        <div role="alert">
          {failure} <button onClick={() => setFailure("")}>Reconnect</button>
        </div>
      )}
      {chats?.length === 0 && <p>Your chats will appear here.</p>}
      {chats?.map(({ id, title }) => (
        <ChatLink key={id} id={id} title={title ?? "Untitled"} />
      ))}
    </nav>
  )
}
