// Continues the last conversation of the Claude Agent SDK with the prompt in the first argument.
import { query } from "@anthropic-ai/claude-agent-sdk"
import { Starcite } from "starcite"
import { createSessionStore } from "starcite/claude-agent-sdk"

const sessionStore = createSessionStore(new Starcite("http://127.0.0.1:4000"))
const options = { sessionStore, continue: true }
for await (const message of query({ prompt: process.argv[2], options })) {
  if (message.type === "result") console.log(message.result)
}
