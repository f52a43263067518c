import { notFound } from "next/navigation"
import { loadMessages } from "starcite/ai"
import { Chat } from "@/components/chat.tsx"
import { asUser } from "@/lib/starcite.ts"
import { requireUser } from "@/lib/user.ts"

export default async function ChatPage({ params }: PageProps<"/chat/[id]">) {
  const id = decodeURIComponent((await params).id)
  const session = asUser(await requireUser()).session(id)
  const { messages } = await loadMessages(session, { last: 50 }).catch(error => {
    if (["forbidden_session", "session_deleted"].includes(error.code)) notFound()
    if (error.code !== "session_not_found") console.error(error)
    // The page gets the messages itself, once the first has arrived or an outage has ended.
    return { messages: [] }
  })
  return <Chat key={id} id={id} history={messages} />
}
