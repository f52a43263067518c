// What it costs to open a chat, compared with its visible size.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import {
  lastAssistantMessageIsCompleteWithToolCalls as sendAutomaticallyWhen,
  readUIMessageStream,
} from "ai"
import { loadMessages, redactMessage, updateMessage } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { hanging, idle, openPage, route, words } from "./ai/pages.js"
import { numbers, serve, take } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)

async function measure(context, { id }, last = 50) {
  let [requests, bytes] = [0, 0]
  async function counting(url, init) {
    const response = await fetch(url, init)
    const text = await response.text()
    ;[requests, bytes] = [requests + 1, bytes + text.length]
    return new Response(text, response)
  }
  const { messages } = await loadMessages(
    new Starcite(server.url, { fetch: counting }).session(id),
    { last },
  )
  const json = JSON.stringify(messages)
  context.diagnostic(`${json.length} visible, ${bytes} read in ${requests} requests`)
  return { messages: JSON.parse(json), size: json.length, bytes, requests }
}

async function post(session, id, output) {
  const body = JSON.stringify({
    id: session.id,
    messages: [{ id, role: "user", parts: [{ type: "text", text: id }] }],
  })
  assert.equal((await route(starcite, () => output)("", { method: "POST", body })).status, 202)
}

test("a plain chat takes one request, also with updates", async context => {
  const session = await starcite.create()
  for (const n of numbers(12)) {
    await post(session, `q${n}`, ReadableStream.from(words("Fine"))).then(() => idle(session))
  }
  const { messages, requests } = await measure(context, session)
  assert.deepEqual([messages.length, requests], [24, 1])
  for (const n of [4, 23]) await updateMessage(session, messages[n].id, { metadata: { n } })
  const updated = await measure(context, session, 20)
  assert.deepEqual(
    updated.messages.map(({ id }) => id),
    messages.slice(4).map(({ id }) => id),
  )
  assert.deepEqual(
    [updated.messages[0].metadata, updated.messages[19].metadata, updated.requests],
    [{ n: 4 }, { n: 23 }, 1],
  )
  // Updates fill this first page.
  assert.deepEqual((await measure(context, session, 1)).messages, updated.messages.slice(-1))
})

test("a turn waits for four requests before it calls the model", async () => {
  const session = await starcite.create()
  for (const n of numbers(3)) {
    await post(session, `q${n}`, ReadableStream.from(words("Fine"))).then(() => idle(session))
  }
  const paths = []
  const recording = (url, init) => (
    paths.push(new URL(url).pathname.split("/").at(-1)),
    fetch(url, init)
  )
  let before
  function generate() {
    // The run opens its tail in the background.
    before = paths.filter(path => path !== "tail")
    return ReadableStream.from(words("Fine"))
  }
  const body = JSON.stringify({
    id: session.id,
    messages: [{ id: "q", role: "user", parts: [{ type: "text", text: "q" }] }],
  })
  await route(new Starcite(server.url, { fetch: recording }), generate)("", {
    method: "POST",
    body,
  })
  await idle(session)
  assert.deepEqual(before, ["events", "runs", "events", "append"])
})

test("readers skip the copies of tool steps, images and regenerations", async context => {
  const session = await starcite.create()
  let steps = 0
  const call = () => [
    { type: "tool-input-available", toolCallId: `call${steps}`, toolName: "read", input: {} },
  ]
  const generate = () =>
    ReadableStream.from([{ type: "start-step" }, ...(steps++ < 10 ? call() : words("Done"))])
  const onToolCall = ({ toolCall: { toolCallId } }) =>
    void page.addToolOutput({ toolCallId, output: "x".repeat(10_000) })
  const page = await openPage(context, starcite, session.id, route(starcite, generate), {
    sendAutomaticallyWhen,
    onToolCall,
  })
  await page.ask("Read")
  await eventually(() => [steps, page.status], [11, "ready"])
  const files = [
    { type: "file", mediaType: "image/png", url: `data:image/png;base64,${"A".repeat(20_000)}` },
  ]
  // More spans than one event names.
  for (const n of numbers(10)) {
    await page.sendMessage({ text: `Photo ${n}`, files })
    await page.regenerate()
  }
  const { messages, size, bytes } = await measure(context, session)
  assert.equal(messages.length, 22)
  // The first page cannot skip copies, and they fill up to half of its 128 KiB.
  assert.ok(bytes < 1.1 * size + 64 * 1024)
})

const input = toolCallId => [
  { type: "tool-input-start", toolCallId, toolName: "write" },
  { type: "tool-input-delta", toolCallId, inputTextDelta: '{"text":"' },
]
const series = (count, chunk) => numbers(count).map(n => chunk(n, `Secret ${n} `))
const STREAMS = {
  text: words(...series(600, (_, text) => text)).slice(0, -1),
  reasoning: [
    { type: "reasoning-start", id: "r" },
    ...series(600, (_, delta) => ({ type: "reasoning-delta", id: "r", delta })),
  ],
  "a tool's input": [
    ...input("0"),
    ...series(600, (_, inputTextDelta) => ({
      type: "tool-input-delta",
      toolCallId: "0",
      inputTextDelta,
    })),
  ],
  "two inputs at once": [
    ...["0", "1"].flatMap(input),
    ...series(600, (n, inputTextDelta) => ({
      type: "tool-input-delta",
      toolCallId: `${n % 2}`,
      inputTextDelta,
    })),
  ],
  "a growing data part": series(200, (n, text) => ({
    type: "data-document",
    id: "d",
    data: text.repeat(5 * n),
  })),
  "preliminary outputs": [
    { type: "tool-input-available", toolCallId: "0", toolName: "write", input: {} },
    ...series(200, (n, text) => ({
      type: "tool-output-available",
      toolCallId: "0",
      output: text.repeat(5 * n),
      preliminary: true,
    })),
  ],
}

for (const [name, streamed] of Object.entries(STREAMS)) {
  test(`a chat opens cheaply in the middle of ${name}`, async context => {
    const [session, chunks] = [
      await starcite.create(),
      [...streamed, { type: "data-last", data: 1 }],
    ]
    context.after(() => session.stop())
    await post(session, "One", hanging(chunks))
    await eventually(async () =>
      (await session.events({ last: 3 })).events.some(
        ({ payload }) => payload.type === "data-last",
      ),
    )
    // Every stored chunk gives the same message as the snapshot does.
    const { events } = await session.events({ types: ["ai.chunk"], join: "delta", limit: 1000 })
    const stream = ReadableStream.from(events.map(({ payload }) => payload))
    const { parts } = (await take(readUIMessageStream({ stream, terminateOnError: true }))).at(-1)
    const { messages, size, bytes } = await measure(context, session)
    assert.deepEqual(messages[1].parts, JSON.parse(JSON.stringify(parts)))

    await post(session, "Two", ReadableStream.from(words("Fine")))
    await idle(session)
    const interrupted = await measure(context, session)
    assert.equal(interrupted.messages[1].parts.length, parts.length)
    assert.ok(Math.max(bytes, interrupted.bytes) < 2 * size + 50_000)
    await redactMessage(session, messages[1].id)
    assert.doesNotMatch(JSON.stringify(await session.events({ limit: 1000 })), /Secret/)
  })
}
