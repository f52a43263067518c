// A page with `useChat`. The tests call `chat` and read the other globals.
import { useChat } from "@ai-sdk/react"
import {
  lastAssistantMessageIsCompleteWithApprovalResponses as hasApprovals,
  lastAssistantMessageIsCompleteWithToolCalls as hasOutputs,
} from "ai"
import { StrictMode, createElement, useEffect, useMemo, useState } from "react"
import { createRoot } from "react-dom/client"
import { StarciteChatTransport } from "../../src/ai/index.js"
import { Starcite } from "../../starcite.js"

const query = Object.fromEntries(new URLSearchParams(globalThis.location.search))
const headers = { "x-user": query.user }
const token = async () => (await fetch("/token", { headers })).text()
const starcite = new Starcite(query.starcite, { token, retryMs: 60_000 })
/** The tools that the page has run, and the answers as the AI SDK built them from the stream. */
const [located, streamed] = [[], []]

function summary({ parts }) {
  const words = parts
    .filter(({ type }) => type !== "step-start")
    .map(part => {
      if (part.type === "text") return part.text
      return `[${[part.type, part.text ?? part.state ?? part.url].join(" ")}]`
    })
  return words.join("")
}

function Chat({ id }) {
  const transport = useMemo(() => {
    const body = { ttlSeconds: Number(query.ttlSeconds ?? 120) }
    return new StarciteChatTransport(starcite, id, {
      headers,
      body,
      pageSize: 6,
      queue: "queue" in query,
    })
  }, [id])
  const chat = useChat({
    id,
    transport,
    sendAutomaticallyWhen: state => hasApprovals(state) || hasOutputs(state),
    onFinish: ({ message }) => streamed.push(message),
    onToolCall({ toolCall: { toolName, toolCallId } }) {
      if (toolName !== "locate") return
      located.push(toolCallId)
      chat.addToolOutput({ tool: toolName, toolCallId, output: "Oslo" })
    },
  })
  useEffect(() => transport.connect(chat))

  const shown = chat.messages.map(summary)
  const decide = (index, approved) => {
    const { approval } = chat.messages.at(-1).parts.filter(part => part.approval)[index]
    return chat.addToolApprovalResponse({ id: approval.id, approved })
  }
  useEffect(() => void Object.assign(globalThis, { chat, transport, shown, decide }))
  return JSON.stringify({ status: chat.status, error: chat.error?.message, shown })
}

function App() {
  const [id, select] = useState(query.chat)
  useEffect(() => void Object.assign(globalThis, { select, located, starcite, streamed }))
  return id && createElement(Chat, { id })
}

createRoot(globalThis.document.body).render(createElement(StrictMode, null, createElement(App)))
