import { isFileUIPart } from "ai"
import type { Metadata } from "next"
import { notFound } from "next/navigation"
import { loadMessages } from "starcite/ai"
import { z } from "zod"
import { Text } from "@/components/text.tsx"
import { backend } from "@/lib/starcite.ts"
import { textOf } from "@/lib/text.ts"

export const metadata: Metadata = { title: "Shared chat", robots: { index: false } }

/** Needs no sign-in. The prefix keeps a guest from naming a private chat. */
export default async function SharedPage({ params }: PageProps<"/shared/[key]">) {
  const key = z.uuid().safeParse((await params).key).data ?? notFound()
  const { messages } = await loadMessages(backend.session(`shared/${key}`)).catch(error => {
    if (["session_not_found", "session_deleted"].includes(error.code)) notFound()
    throw error
  })
  return (
    <main className="shared">
      <div className="column">
        <h1>Shared chat</h1>
        {messages.map(message => (
          <article key={message.id} className={message.role}>
            {message.parts.some(isFileUIPart) && (
              <p className="hint">Attachments are not shared.</p>
            )}
            {textOf(message) && <Text role={message.role} text={textOf(message)} />}
          </article>
        ))}
      </div>
    </main>
  )
}
