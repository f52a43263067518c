// The route of useChat. It stores the chat, and gets each answer from the agent in travel.py.
import { DefaultChatTransport } from "ai"
import { Starcite } from "starcite"
import { respond } from "starcite/ai"

const starcite = new Starcite("http://127.0.0.1:4000")
const agent = new DefaultChatTransport({
  api: "http://127.0.0.1:8000/chat",
  headers: { authorization: `Bearer ${process.env.AGENT_SECRET}` },
})

export const POST = (request: Request) =>
  respond(starcite, request, ({ messages, abortSignal, session }) =>
    agent.sendMessages({
      chatId: session.id,
      messages,
      abortSignal,
      // `messages` already ends where the answer begins, also for an edit or a regeneration.
      trigger: "submit-message",
      messageId: undefined,
    }),
  )
