// Connects libraries that otherwise store their streams in Redis.
import { WebStandardStreamableHTTPServerTransport } from "@modelcontextprotocol/server"
import { createResumableStreamContext as createAssistantContext } from "assistant-stream/resumable"
import { Starcite } from "starcite"
import { createResumableStreamStore } from "starcite/assistant-ui"
import { createEventStore } from "starcite/mcp"
import { createResumableStreamContext } from "starcite/resumable-stream"

const starcite = new Starcite("http://127.0.0.1:4000")

// resumable-stream: a drop-in replacement for the package's context.
export const streams = createResumableStreamContext(starcite)

// assistant-ui: a store for its resumable streams.
export const assistant = createAssistantContext({ store: createResumableStreamStore(starcite) })

// Model Context Protocol: a client that reconnects receives the messages that it missed.
export function transport(id = crypto.randomUUID()) {
  const eventStore = createEventStore(starcite, id)
  return new WebStandardStreamableHTTPServerTransport({ sessionIdGenerator: () => id, eventStore })
}
