// A session as a model's input.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { Starcite } from "../starcite.js"
import { numbers, serve } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)

const user = content => ({ role: "user", content })
const assistant = content => ({ role: "assistant", content })
const ask = (writer, text) => writer.append("message", { text })
const answer = (chat, ...parts) => chat.run(run => run.pipe(parts))

test("an answer is whole, and stands where its run began", async () => {
  const chat = await starcite.create()
  assert.deepEqual(await chat.turns(), [])
  await ask(chat, "One")
  await chat.run(async run => {
    await ask(chat, "Two")
    await run.pipe(["a", "b"])
    await chat.append("run.started", {})
    await ask(chat, "Three")
    await run.append("tool.called", { text: "no turn" })
    await run.pipe(["c"])
  })
  await answer(chat, "after the last question")
  assert.deepEqual(await chat.turns(), [user("One"), assistant("abc"), user("Two"), user("Three")])
})

test("questions in a row stay apart, and so do answers", async () => {
  const chat = await starcite.create()
  await answer(chat, "A greeting")
  for (const text of ["One", "Two", ""]) await ask(chat, text)
  for (const text of ["a", " \n", "b"]) await answer(chat, text)
  await ask(chat, "Three")
  const questions = ["One", "Two", ""].map(user)
  assert.deepEqual(await chat.turns(), [
    ...questions,
    assistant("a"),
    assistant("b"),
    user("Three"),
  ])
})

test("a run may store its question, and parts need no run", async () => {
  const chat = await starcite.create()
  await chat.run(async run => (await ask(run, "One"), run.pipe(["a"])))
  for (const question of ["Two", "Three"]) {
    await ask(chat, question)
    for (const text of ["b", "c"]) await starcite.session(chat.id).append("token", { text })
  }
  const expected = [user("One"), assistant("a"), user("Two"), assistant("bc"), user("Three")]
  assert.deepEqual(await chat.turns(), expected)
})

test("it reads back to a whole turn, and no further", async () => {
  const chat = await starcite.create()
  await ask(chat, "Old")
  await answer(chat, "old")
  await ask(chat, "One")
  const long = "x".repeat(150_000)
  // Parts that differ in `n` cannot be joined.
  const parts = numbers(30).map(n => ({ n, text: `${n} ` }))
  await chat.run(async run => {
    await ask(chat, "Early")
    await run.pipe([long, ...parts])
  })
  await ask(chat, "Two")

  const whole = long + parts.map(({ text }) => text).join("")
  const turns = [user("One"), assistant(whole), user("Early"), user("Two")]
  assert.deepEqual(await chat.turns({ last: 3 }), turns.slice(2))
  assert.deepEqual(await chat.turns({ last: 2 }), turns.slice(2))
  assert.deepEqual(await chat.turns({ last: 5 }), turns)
  assert.deepEqual(await chat.turns({ last: Infinity }), [user("Old"), assistant("old"), ...turns])

  await answer(chat, "b")
  await ask(chat, "Three")
  let requests = 0
  const counted = new Starcite(server.url, { fetch: (url, init) => (requests++, fetch(url, init)) })
  const newest = await counted.session(chat.id).turns({ last: 1 })
  assert.deepEqual([newest, requests], [[user("Three")], 1])
})

test("forks, redactions and reused ids", async () => {
  const chat = await starcite.create()
  const { seq } = await ask(chat, "Secret")
  await ask(chat, "One")
  const run = await chat.begin()
  const cut = await run.append("token", { text: "a" })
  await run.pipe(["b"])
  await run.end()
  await ask(chat, "Two")

  const fork = await chat.fork({ seq: cut.seq })
  await ask(fork, "Other")
  assert.deepEqual((await fork.turns()).slice(2), [assistant("a"), user("Other")])

  for (const erased of [seq, run.seq]) await chat.redact(erased)
  assert.deepEqual(await chat.turns(), [user("One"), assistant("ab"), user("Two")])

  const { created_at: createdAt } = await chat.get()
  await chat.delete()
  await starcite.create({ id: chat.id })
  await assert.rejects(chat.turns({ createdAt }), { code: "resume_invalidated" })
})

test("other types and paths, and invalid input", async () => {
  const chat = await starcite.create()
  const chunk = delta => ({ choices: [{ delta }] })
  const chunks = [{ role: "assistant" }, { content: "a" }, { content: "b" }, {}].map(chunk)
  await chat.append("ask", { text: "One" })
  await chat.run(run => run.pipe(chunks, { type: "chunk" }))
  await chat.append("ask", { text: "Two" })
  const form = { questionType: "ask", answerType: "chunk", join: "choices.0.delta.content" }
  assert.deepEqual(await chat.turns(form), [user("One"), assistant("ab"), user("Two")])

  const { seq } = await chat.append("message", { body: "Hi" })
  await assert.rejects(chat.turns(), { code: "invalid_event", message: new RegExp(`seq ${seq} `) })
  for (const last of [0, 1.5, "3"]) await assert.rejects(chat.turns({ last }), RangeError)
})

const choice = (delta, index = 0) => ({ choices: [{ index, delta }] })
const block = delta => ({ type: "content_block_delta", index: 0, delta })
const candidate = (...parts) => ({ candidates: [{ content: { parts } }] })
/** Each stream has the answer "Oslo", beside reasoning and a tool's input. */
const STREAMS = {
  "Chat Completions": [
    choice({ role: "assistant", content: null, reasoning_content: "Hm" }),
    ...["Os", "lo"].map(content => choice({ content })),
    choice({ content: "Rome" }, 1),
    choice({ tool_calls: [{ function: { arguments: "{}" } }] }),
    { choices: [], usage: {} },
  ],
  Responses: [
    { type: "response.reasoning_summary_text.delta", delta: "Hm" },
    ...["Os", "lo"].map(delta => ({ type: "response.output_text.delta", delta })),
    { type: "response.output_text.done", text: "Oslo" },
    { type: "response.function_call_arguments.delta", delta: "{}" },
    { type: "response.mcp_call_arguments.delta", delta: "{}" },
    { type: "response.code_interpreter_call_code.delta", delta: "1 + 1" },
  ],
  Realtime: [
    { type: "response.created", response: {} },
    { type: "response.output_audio.delta", delta: "UklGRg==" },
    { type: "response.output_audio_transcript.delta", delta: "O" },
    { type: "response.audio_transcript.delta", delta: "s" },
    { type: "response.text.delta", delta: "lo" },
    { type: "response.text.done", text: "Oslo" },
  ],
  "AG-UI": [
    { type: "RUN_STARTED", runId: "1" },
    { type: "REASONING_MESSAGE_CONTENT", delta: "Hm" },
    { type: "THINKING_TEXT_MESSAGE_CONTENT", delta: "Hm" },
    ...["Os", "lo"].map(delta => ({ type: "TEXT_MESSAGE_CONTENT", delta })),
    { type: "TOOL_CALL_ARGS", delta: "{}" },
  ],
  Anthropic: [
    { type: "message_start", message: {} },
    block({ type: "thinking_delta", thinking: "Hm" }),
    ...["Os", "lo"].map(text => block({ type: "text_delta", text })),
    { type: "text", text: "lo", snapshot: "Oslo" },
    block({ type: "input_json_delta", partial_json: "{}" }),
  ],
  "the AI SDK": [
    { type: "data-weather", data: {} },
    { type: "reasoning-delta", id: "0", text: "Hm" },
    { type: "text-delta", id: "1", text: "Os" },
    { type: "text-delta", id: "1", delta: "lo" },
    { type: "tool-input-delta", id: "2", delta: "{}" },
  ],
  Gemini: [candidate({ text: "Hm", thought: true }, { text: "Os" }), candidate({ text: "lo" })],
  Mistral: [
    { data: choice({ content: [{ type: "thinking", thinking: [{ text: "Hm" }] }] }) },
    { data: choice({ content: [{ type: "text", text: "Os" }] }) },
    { data: choice({ content: "lo" }) },
  ],
  Bedrock: [
    { messageStart: { role: "assistant" } },
    { contentBlockDelta: { delta: { reasoningContent: { text: "Hm" } } } },
    ...["Os", "lo"].map(text => ({ contentBlockDelta: { delta: { text } } })),
  ],
}

for (const [name, chunks] of Object.entries(STREAMS)) {
  test(`the chunks of ${name} give their answer and nothing else`, async () => {
    const chat = await starcite.create()
    await ask(chat, "One")
    await answer(chat, ...chunks)
    // This one has stopped before its first word.
    await answer(chat, name === "Gemini" ? candidate() : chunks[0])
    await ask(chat, "Two")
    for (const join of ["text", "delta", "delta.text"]) {
      assert.deepEqual(await chat.turns({ join }), [user("One"), assistant("Oslo"), user("Two")])
    }
  })
}

test("an answer of an unknown form is an error, until `join` names its text", async () => {
  const chat = await starcite.create()
  await ask(chat, "One")
  await answer(chat, { word: "Os" }, { word: "lo" }, { tokens: 2 })
  await ask(chat, "Two")
  await assert.rejects(chat.turns(), { code: "invalid_event", message: /seq 3 .*`join`/ })
  assert.deepEqual(await chat.turns({ last: 1 }), [user("Two")])
  assert.deepEqual((await chat.turns({ join: "word" }))[1], assistant("Oslo"))
})

/** The turns of a chat whose answer is this part. */
async function turnsWith(part, options) {
  const chat = await starcite.create()
  await ask(chat, "One")
  await answer(chat, part)
  await ask(chat, "Two")
  return chat.turns(options)
}

test("an application's own part counts, although its type resembles a provider's", async () => {
  for (const [type, join] of [
    ["message_chunk", "content"],
    ["message_delta", "text"],
    ["data", "text"],
    ["data-chunk", "text"],
    ["response.chunk", "text"],
    ["response.words.delta", "delta"],
  ]) {
    const turns = await turnsWith({ type, [join]: "Oslo" }, { join })
    assert.deepEqual(turns[1], assistant("Oslo"), type)
  }
})

test("a type that only resembles a provider's is unknown", async () => {
  for (const type of ["message_chunk", "data-chunk", "response.words.delta"]) {
    await assert.rejects(turnsWith({ type, delta: "Oslo" }), { code: "invalid_event" }, type)
  }
})
