import type { Metadata } from "next"
import { notFound } from "next/navigation"
import { loadMessages } from "starcite/ai"
import { Chat } from "@/components/chat.tsx"
import { asUser } from "@/lib/starcite.ts"
import { requireUser } from "@/lib/user.ts"

export async function generateMetadata({ params }: PageProps<"/chat/[id]">): Promise<Metadata> {
  const session = asUser(await requireUser()).session(decodeURIComponent((await params).id))
  // The page reports any failure.
  const record = await session.get().catch(() => undefined)
  return record?.title ? { title: record.title } : {}
}

export default async function ChatPage({ params }: PageProps<"/chat/[id]">) {
  const id = decodeURIComponent((await params).id)
  const session = asUser(await requireUser()).session(id)
  const { messages } = await loadMessages(session, { last: 50 }).catch(error => {
    // The first message may still be on its way.
    if (error.code === "session_not_found") return { messages: [] }
    if (["forbidden_session", "session_deleted"].includes(error.code)) notFound()
    throw error
  })
  return <Chat key={id} id={id} history={messages} />
}
