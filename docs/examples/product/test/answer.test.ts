import assert from "node:assert/strict"
import { test } from "node:test"
import { loadMessages } from "starcite/ai"
import { startServer } from "./server.ts"

await startServer(4010)
// These modules read the server's variables when they load.
const { backend } = await import("../lib/starcite.ts")
const { answer } = await import("../lib/answer.ts")

/** Sends a question, and waits for the end of its answer. Returns the HTTP status. */
async function ask(user: string, id: string, text: string, timeoutMs = 60_000) {
  const message = { id: crypto.randomUUID(), role: "user", parts: [{ type: "text", text }] }
  const body = JSON.stringify({ id, messages: [message] })
  const request = new Request("http://app/api/chat", { method: "POST", body })
  const pending: Promise<void>[] = []
  const response = await answer(request, user, { waitUntil: work => pending.push(work), timeoutMs })
  await Promise.all(pending)
  return response.status
}

test("the route stores an answer in a private chat", async () => {
  const id = crypto.randomUUID()
  assert.equal(await ask("ann", id, "How is the weather?"), 202)

  const { messages, lastStatus } = await loadMessages(backend.session(id))
  assert.equal(lastStatus, "done")
  assert.match(JSON.stringify(messages[1].parts), /It rains in Oslo/)
  assert.equal(await ask("bob", id, "Hello"), 403)
})

test("an answer stops before the host's time limit", async () => {
  const id = crypto.randomUUID()
  await ask("ann", id, "word ".repeat(1000), 1000)
  assert.equal((await loadMessages(backend.session(id))).lastStatus, "stopped")
})
