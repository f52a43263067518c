import { useEffect, useState, useSyncExternalStore } from "react"
import type { SessionRecord, Starcite } from "starcite"
import { StoredChatLink } from "./chat-link.tsx"
import { useClient } from "./client-provider.tsx"
import { UnsentChats } from "./unsent-chats.tsx"

const PAGE_CHATS = 50

type List = { chats: SessionRecord[]; hasMore: boolean }

async function listChats(starcite: Starcite, count: number, signal: AbortSignal): Promise<List> {
  const chats: SessionRecord[] = []
  for await (const chat of starcite.list({ order: "recent", limit: PAGE_CHATS + 1, signal })) {
    if (chats.length === count) return { chats, hasMore: true }
    chats.push(chat)
  }
  return { chats, hasMore: false }
}

async function* watchChats(starcite: Starcite, count: number, signal: AbortSignal) {
  let list: List = { chats: [], hasMore: false }
  for await (const { kind, session_id } of starcite.changes({ signal })) {
    const known = list.chats.find(({ id }) => id === session_id)
    const others = list.chats.filter(chat => chat !== known)
    // A live answer reports activity every second, which needs no request.
    if (kind === "session.activity" && known) list = { ...list, chats: [known, ...others] }
    else if (kind === "session.deleted") list = { ...list, chats: others }
    // This includes `open`, the first change of each connection.
    else list = await listChats(starcite, count, signal)
    yield list
  }
}

function onVisibilityChange(listener: () => void) {
  document.addEventListener("visibilitychange", listener)
  return () => document.removeEventListener("visibilitychange", listener)
}

export function Sidebar() {
  const starcite = useClient()
  const [list, setList] = useState<List>()
  const [count, setCount] = useState(PAGE_CHATS)
  const [hasFailed, setFailed] = useState(false)
  const isHidden = useSyncExternalStore(
    onVisibilityChange,
    () => document.hidden,
    () => false,
  )
  useEffect(() => {
    // A hidden tab leaves its connection to the other tabs, and catches up when it is shown.
    if (hasFailed || isHidden) return
    const watching = new AbortController()
    async function watch() {
      for await (const next of watchChats(starcite, count, watching.signal)) setList(next)
    }
    watch().catch(error => {
      if (watching.signal.aborted) return
      if (error.code === "client_closed") return setList(undefined)
      console.error(error)
      setFailed(true)
    })
    return () => watching.abort()
  }, [starcite, count, hasFailed, isHidden])

  return (
    <nav aria-label="Chats">
      {hasFailed && (
        <div role="alert">
          Your chats cannot be loaded. <button onClick={() => setFailed(false)}>Reconnect</button>
        </div>
      )}
      <UnsentChats stored={list?.chats} />
      {list?.chats.length === 0 && !list.hasMore && <p>Your chats will appear here.</p>}
      {list?.chats.map(({ id, title }) => (
        <StoredChatLink key={id} id={id} title={title ?? "Untitled"} />
      ))}
      {list?.hasMore && <button onClick={() => setCount(count + PAGE_CHATS)}>More chats</button>}
    </nav>
  )
}
