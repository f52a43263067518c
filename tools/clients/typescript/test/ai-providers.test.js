// What the AI SDK's real providers send after an unfinished answer. Their `fetch` stands in for the service.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { createAnthropic } from "@ai-sdk/anthropic"
import { createOpenAI } from "@ai-sdk/openai"
import { addMessage, loadMessages } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { Script } from "./ai/model.js"
import { generateWith, hanging, idle, openPage, route } from "./ai/pages.js"
import { serve } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)
const usage = { input_tokens: 1, output_tokens: 1 }
const item = (output_index, item, ...deltas) => [
  { type: "response.output_item.added", output_index, item },
  ...deltas.map(delta => ({
    type: "response.output_text.delta",
    output_index,
    item_id: item.id,
    delta,
  })),
  { type: "response.output_item.done", output_index, item: { ...item, status: "completed" } },
]
const block = (index, content_block, ...deltas) => [
  { type: "content_block_start", index, content_block },
  ...deltas.map(delta => ({ type: "content_block_delta", index, delta })),
  { type: "content_block_stop", index },
]

/** Every reference to a response has `ref_` and the response's name. */
const openai = {
  create: settings => createOpenAI(settings)("gpt-6-luna"),
  start: { type: "response.created", response: { id: "resp", created_at: 1, model: "gpt-6-luna" } },
  reasoning: name => item(0, { type: "reasoning", id: `ref_${name}_reasoning` }),
  text: name => item(1, { type: "message", id: `ref_${name}_text` }, "Half"),
  call: (name, tool) =>
    item(2, {
      type: "function_call",
      id: `ref_${name}_call`,
      call_id: tool,
      name: tool,
      arguments: '{"city":"Rome"}',
    }),
  search: name =>
    item(3, {
      type: "web_search_call",
      id: `ref_${name}_search`,
      status: "in_progress",
      action: { type: "search", query: "sky" },
    }),
  end: () => [{ type: "response.completed", response: { usage } }],
  failure: {
    type: "response.failed",
    sequence_number: 1,
    response: { error: { code: "server_error", message: "Broken" } },
  },
}
const anthropic = {
  create: settings => createAnthropic(settings)("claude-haiku-5-5"),
  start: { type: "message_start", message: { id: "msg", usage } },
  reasoning(name) {
    const deltas = [
      { type: "thinking_delta", thinking: "Hm" },
      { type: "signature_delta", signature: `ref_${name}_reasoning` },
    ]
    return block(0, { type: "thinking", thinking: "" }, ...deltas)
  },
  text: () => block(1, { type: "text", text: "" }, { type: "text_delta", text: "Half" }),
  call: (_, tool) =>
    block(
      2,
      { type: "tool_use", id: tool, name: tool, input: {} },
      { type: "input_json_delta", partial_json: '{"city":"Rome"}' },
    ),
  search: name =>
    block(3, {
      type: "server_tool_use",
      id: `ref_${name}_search`,
      name: "web_search",
      input: { query: "sky" },
    }),
  end: (stop_reason = "end_turn") => [
    { type: "message_delta", delta: { stop_reason }, usage },
    { type: "message_stop" },
  ],
  failure: { type: "error", error: { type: "overloaded_error", message: "Broken" } },
}

/** A page whose provider sends these responses, and then whole ones. A response without an end hangs. */
async function chatWith(context, provider, ...responses) {
  const [session, requests] = [await starcite.create(), []]
  async function fetch(_, { body }) {
    const events = responses[requests.push(body) - 1] ?? [
      ...provider.text("later"),
      ...provider.end(),
    ]
    const text = [provider.start, ...events]
      .map(event => `data: ${JSON.stringify(event)}\n\n`)
      .join("")
    const hasEnd = [provider.failure.type, provider.end().at(-1).type].includes(events.at(-1)?.type)
    return new Response(hasEnd ? text : hanging([Buffer.from(text)]), {
      headers: { "content-type": "text/event-stream" },
    })
  }
  const model = provider.create({ apiKey: "none", baseURL: "http://127.0.0.1/v1", fetch })
  const page = await openPage(
    context,
    starcite,
    session.id,
    route(starcite, generateWith({ model, tools: new Script().tools })),
  )
  return { session, requests, page }
}

for (const [name, provider] of Object.entries({ openai, anthropic })) {
  const [reasoning, text] = [provider.reasoning("open"), provider.text("open")]
  const finished = [
    ...provider.reasoning("done"),
    ...provider.call("done", "weather"),
    ...provider.end("tool_use"),
  ]
  const isText = expected => part => part.type === "text" && part.text === expected
  // The second step's events, its last part in the page, what the model keeps, and how the answer ends.
  const cases = {
    "a stop between steps": [[], part => part.output],
    "a stop in the reasoning": [reasoning.slice(0, -1), part => part.type === "reasoning"],
    "a stop before the first word": [[...reasoning, text[0]], isText("")],
    "a stop in the text": [[...reasoning, ...text.slice(0, 2)], isText("Half"), /Half/],
    "a stop in a tool": [
      [...reasoning, ...provider.call("open", "wait")],
      part => part.state === "input-available",
      /may have taken effect/,
    ],
    "a stop after the provider's tool": [
      [...provider.search("open"), text[0]],
      isText(""),
      /Called the tool web_search/,
    ],
    "a new question": [[...reasoning, ...text], isText("Half"), /Half/, () => {}],
    "a failure": [
      [...reasoning, ...text, provider.failure],
      isText("Half"),
      /Half/,
      async ({ session }) => {
        await idle(session)
        assert.equal((await loadMessages(session)).lastStatus, "failed")
      },
    ],
    "a stop and a continuation": [
      [...reasoning, ...text],
      isText("Half"),
      /Half/,
      async chat => {
        await stop(chat)
        await eventually(() =>
          chat.page.messages.at(-1).parts.every(({ state }) => state !== "streaming"),
        )
        await chat.page.sendMessage()
      },
    ],
  }
  for (const [ending, [events, isLast, kept = /Rain/, end = stop]] of Object.entries(cases)) {
    test(`${name} gets only finished items after ${ending}`, async context => {
      const chat = await chatWith(context, provider, finished, events)
      const { session, requests, page } = chat
      void page.ask("One")
      const hasStep = async () =>
        0 <
        (await session.events({ types: ["ai.chunk"] })).events.filter(
          ({ payload }) => payload.type === "finish-step",
        ).length
      await eventually(async () => requests.length === 2 && (await hasStep()))
      const parts = () =>
        page.lastMessage.parts.filter(({ type }) => !["step-start", "custom"].includes(type))
      await eventually(() => parts().some(part => part.output) && Boolean(isLast(parts().at(-1))))
      await end(chat)
      await page.ask("Two")
      assert.equal(page.error, undefined)
      for (const request of requests.slice(2)) {
        assert.doesNotMatch(request, /ref_open|"(text|content)":(""|\[\])/)
      }
      for (const pattern of [/Two/, /ref_done_reasoning/, /Rain in Rome/, kept]) {
        assert.match(requests.at(-1), pattern)
      }
      if (name === "openai" && 0 < events.length) {
        assert.match(JSON.stringify(await loadMessages(session)), /ref_open/)
      }
    })
  }

  test(`a regeneration that ${name} fails before its first word keeps the answer`, async context => {
    const { session, page } = await chatWith(
      context,
      provider,
      [...text, ...provider.end()],
      [reasoning[0], provider.failure],
    )
    await page.ask("One")
    const before = await loadMessages(session)
    await page.regenerate()
    assert.deepEqual([page.status, await loadMessages(session)], ["error", before])
  })
}

async function stop({ page, session }) {
  await page.stop()
  await idle(session)
}

test("a chat that a stop broke in version 0.4.0 continues", async context => {
  const { session, requests, page } = await chatWith(context, openai)
  const step = itemId => [
    { type: "step-start" },
    { type: "reasoning", text: "Hm", providerMetadata: { openai: { itemId } } },
  ]
  await addMessage(session, { role: "user", parts: [{ type: "text", text: "One" }] })
  const message = { id: "a", role: "assistant", parts: [...step("ref_done"), ...step("ref_open")] }
  await session.append("ai.message", { position: 1, message, status: "stopped" })
  await page.ask("Two")
  assert.deepEqual(requests[0].match(/ref_\w+/g), ["ref_done"], requests[0])
})
