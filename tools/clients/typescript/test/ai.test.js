// The route of `starcite/ai`, with requests as pages send them. `ai/` has the tests in a browser.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { createUIMessageStream } from "ai"
import { Transcript } from "../src/ai/transcript.js"
import { addMessage, listVersions, loadMessages, redactMessage, respond } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { words } from "./ai/pages.js"
import { numbers, serve } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)

const question = (id, text = id) => ({ id, role: "user", parts: [{ type: "text", text }] })
const call = toolCallId => ({
  type: "tool-input-available",
  toolCallId,
  toolName: "where",
  input: { n: 1 },
})
const streamOf = chunks =>
  createUIMessageStream({ execute: ({ writer }) => chunks.forEach(writer.write) })
const textsOf = messages =>
  messages.map(({ parts }) => parts.map(part => part.text ?? part.state).join())
const load = (id, count = Infinity) => Transcript.load(starcite.session(id), count)
const stored = async (id, count) => textsOf((await load(id, count)).messages)

/** Sends a request, and waits for the end of its answer. `output` is chunks or a function. */
async function post(body, output = words("Because"), options = {}) {
  const text = typeof body === "string" ? body : JSON.stringify(body)
  const request = new Request("http://app/", { method: "POST", body: text })
  const [result, answers] = [{ errors: [] }, []]
  const generate = turn => {
    result.messages = turn.messages
    return Array.isArray(output) ? streamOf(output) : output(turn)
  }
  const hooks = {
    waitUntil: answer => answers.push(answer),
    onError: error => result.errors.push(error),
  }
  const response = await respond(starcite, request, generate, { ...hooks, ...options })
  await Promise.all(answers)
  return { ...result, status: response.status, ...(await response.json()) }
}

/** The body with which a page regenerates the answer to a question. */
const regeneration = (id, message) => ({ id, messages: [message], storedId: message.id })

/** The body with which a page continues the newest answer, after `change` to its last part. */
async function continuation(id, change) {
  const { message, seq } = (await load(id)).entries.at(-1)
  Object.assign(message.parts.at(-1), change)
  return { id, messages: [message], version: seq }
}

test("a message can return under its id with other content", async () => {
  for (const text of ["Why?", "How?"]) {
    assert.equal((await post({ id: "edit", messages: [question("q", text)] })).status, 202)
  }
  assert.deepEqual(await stored("edit"), ["How?", "Because"])

  await post({ id: "tools", messages: [question("Why?")] }, [call("1")])
  for (const chunks of [[call("2")], words("Because")]) {
    const body = await continuation("tools", { state: "output-available", output: "here" })
    assert.equal((await post(body, chunks)).status, 202)
  }
  assert.deepEqual(await stored("tools"), ["Why?", "output-available,output-available,Because"])
})

test("of many approvals one continues the answer, with the stored input", async () => {
  const request = { type: "tool-approval-request", toolCallId: "1", approvalId: "a" }
  await post({ id: "race", messages: [question("Go")] }, [call("1"), request])
  const approval = { id: "a", approved: true }
  const body = await continuation("race", {
    state: "approval-responded",
    approval,
    input: { n: 2 },
  })
  const output = [{ type: "tool-output-available", toolCallId: "1", output: "done" }]
  const results = await Promise.all(numbers(4).map(() => post(body, output)))
  results.push(await post(body, output))
  assert.deepEqual(results.map(({ status }) => status).sort(), [200, 200, 200, 200, 202])
  const [part] = results.find(({ status }) => status === 202).messages.at(-1).parts
  assert.deepEqual([part.state, part.input], ["approval-responded", { n: 1 }])
})

test("a new question carries the outputs that the page has not sent yet", async () => {
  await post({ id: "late", messages: [question("Where?")] }, [call("1"), call("2")])
  const { messages } = await continuation("late", { state: "output-available", output: "here" })
  const result = await post({ id: "late", messages: [...messages, question("And?")] })
  const history = ["Where?", "output-error,output-available", "And?"]
  assert.deepEqual(textsOf(result.messages), history)
  assert.deepEqual(await stored("late"), [...history, "Because"])
})

test("`last` limits the history, and an edit still finds an older message", async () => {
  const id = "last"
  for (const n of numbers(5)) await post({ id, messages: [question(`q${n}`)] }, words(`a${n}`))
  const next = await post({ id, messages: [question("q5")] }, words("a5"), { last: 4 })
  assert.deepEqual(textsOf(next.messages), ["q4", "a4", "q5"])
  const edit = await post({ id, messageId: "q2", messages: [question("q2", "new")] }, [call("1")], {
    last: 3,
  })
  assert.deepEqual(textsOf(edit.messages), ["q1", "a1", "new"])
  const body = await continuation(id, { state: "output-error", errorText: "No" })
  assert.deepEqual(textsOf((await post(body, [], { last: 1 })).messages), ["new", "output-error"])
  assert.deepEqual(await stored(id), ["q0", "a0", "q1", "a1", "new", "output-error"])
})

test("pages of history skip replaced messages and thousands of chunks", async () => {
  const id = "pages"
  await post({ id, messages: [question("a")] }, words("first"))
  await post({ id, messages: [question("b")] }, words("try 0"))
  for (const n of [1, 2, 3]) await post(regeneration(id, question("b")), words(`try ${n}`))
  await post({ id, messages: [question("c")] }, words(...numbers(10_500).map(() => "x")))
  const transcript = await load(id, 1)
  while (transcript.hasOlder) await transcript.loadOlder(1)
  assert.deepEqual(textsOf(transcript.messages), [
    "a",
    "first",
    "b",
    "try 3",
    "c",
    "x".repeat(10_500),
  ])
})

test("a fork that cuts through an answer keeps its start, and continues", async () => {
  const { seq } = await post({ id: "source", messages: [question("a")] }, words("1 ", "2 ", "3"))
  const fork = await starcite.session("source").fork({ seq: seq + 3 })
  const transcript = await load(fork.id)
  assert.deepEqual(
    [transcript.activeAnswer, ...textsOf(transcript.messages)],
    [undefined, "a", "1 2 "],
  )
  await post({ id: fork.id, messages: [question("b")] })
  assert.deepEqual(await stored(fork.id), ["a", "1 2 ", "b", "Because"])
  assert.deepEqual(await stored("source"), ["a", "1 2 3"])
})

test("an error of the app's function fails the run, and keeps the question", async () => {
  const failure = new Error("No key")
  const { errors } = await post({ id: "throws", messages: [question("a")] }, () =>
    Promise.reject(failure),
  )
  assert.deepEqual(errors, [failure])
  assert.equal(
    (await starcite.session("throws").events({ last: 1 })).events[0].payload.status,
    "failed",
  )
  assert.deepEqual(textsOf((await post({ id: "throws", messages: [question("b")] })).messages), [
    "a",
    "b",
  ])
})

test("an error chunk fails the answer, and the chunks after it are stored", async () => {
  const chunks = [{ type: "error", errorText: "Overloaded" }, ...words("Because")]
  const { errors } = await post({ id: "error-chunk", messages: [question("a")] }, chunks)
  const session = starcite.session("error-chunk")
  const { events } = await session.events({ types: ["ai.chunk"] })
  assert.deepEqual(
    [errors, events.map(({ payload }) => payload), (await loadMessages(session)).lastStatus],
    [[], chunks, "failed"],
  )
})

/** Asks a second question. `before` delays each of the route's requests. */
async function askAgain(id, before) {
  await post({ id, messages: [question("a")] })
  const client = new Starcite(server.url, {
    fetch: (url, init) => before(new URL(url)).then(() => fetch(url, init)),
  })
  const body = JSON.stringify({ id, messages: [question("b")] })
  let [prompt, answering] = []
  const generate = ({ messages }) => {
    prompt = textsOf(messages)
    return createUIMessageStream({ execute() {} })
  }
  const request = new Request("http://localhost/api/chat", { method: "POST", body })
  const { status } = await respond(client, request, generate, { waitUntil: it => (answering = it) })
  await answering
  return { status, prompt }
}

test("a new question is stored without waiting for a second read", async () => {
  let onAppend
  const appending = new Promise(resolve => (onAppend = resolve))
  const { status, prompt } = await askAgain("at-once", async ({ pathname, searchParams }) => {
    if (pathname.endsWith("/append")) onAppend()
    if (pathname.endsWith("/events") && searchParams.has("cursor")) await appending
  })
  assert.deepEqual([status, prompt[0], prompt.at(-1)], [202, "a", "b"])
})

test("the model gets no history of a deleted chat whose successor is equally long", async () => {
  const id = "equally-long"
  const outcome = await askAgain(id, async ({ pathname }) => {
    if (!pathname.endsWith("/runs")) return
    await starcite.session(id).delete()
    await post({ id, messages: [question("c")] })
  })
  assert.deepEqual(outcome, { status: 409, prompt: undefined })
})

test("invalid requests are rejected with their cause, and change no message", async () => {
  const id = "invalid"
  await post({ id, messages: [question("a")] })
  const {
    messages: [answer],
    version,
  } = await continuation(id, {})
  const cases = [
    ["{", /not JSON/],
    ["null", /`id`/],
    [{ id: "..", messages: [question("b")] }, /`id`/],
    [{ id }, /`messages` must be a list/],
    [{ id, messages: [] }, /not UI messages/],
    [
      { id, messages: [{ ...question("b"), parts: [{ type: "text" }] }] },
      /not UI messages.*0, parts, 0/,
    ],
    [{ id, messages: [{ ...question("b"), role: "system" }] }, /system message/],
    [{ id, messages: [question(answer.id)] }, /belongs to an answer/],
    [{ id, messages: [answer] }, /`version`/],
    [{ id, messages: [{ ...answer, id: "other" }], version }, /not the newest answer/],
  ]
  for (const [body, cause] of cases) {
    const { status, error, message } = await post(body)
    assert.deepEqual([status, error], [400, "invalid_chat_request"], message)
    assert.match(message, cause)
  }
  const large = await post({ id, messages: [question("b", "x".repeat(8_000_000))] })
  assert.deepEqual([large.status, large.error], [413, "payload_too_large"])
  await assert.rejects(post({ id }, [], { last: 0 }), RangeError)
  assert.deepEqual(await stored(id), ["a", "Because"])
  assert.equal((await starcite.session(id).get()).run, undefined)

  const { seq } = await starcite.session(id).append("ai.message", { text: "b" })
  await assert.rejects(load(id), { code: "invalid_event", message: new RegExp(`Event ${seq} `) })
})

test("a redacted message leaves the chat with its versions, also for a live reader", async () => {
  const session = starcite.session("redacted")
  const ask = (id, text, answer) =>
    post({ id: "redacted", messages: [question(id, text)] }, words(answer))
  await ask("a", "First", "One")
  await ask("b", "Secret 1", "Secret 2")
  await ask("c", "Secret 3", "Secret 4")
  await session.append("note", { text: "The app's own" })
  await ask("b", "Secret 5", "Secret 6")
  await ask("d", "Last", "Three")
  const live = await load("redacted")
  const answerId = live.messages[3].id

  await redactMessage(session, "b")
  const receipt = await redactMessage(session, answerId)
  assert.ok(0 < receipt.ranges.length && receipt.redacted_at)
  const rest = ["First", "One", "Last", "Three"]
  await live.catchUp()
  assert.deepEqual([textsOf(live.messages), await stored("redacted")], [rest, rest])
  const events = JSON.stringify((await session.events({ limit: 1000 })).events)
  assert.ok(!events.includes("Secret") && events.includes("The app's own"), events)
  await assert.rejects(redactMessage(session, "b"), { code: "not_found" })

  for (const { id } of live.messages) await redactMessage(session, id)
  await live.catchUp()
  assert.deepEqual([live.messages, await stored("redacted")], [[], []])
  assert.deepEqual(textsOf((await ask("e", "Again", "Four")).messages), ["Again"])
})

const hasSecret = async session =>
  JSON.stringify(await session.events({ limit: 1000 })).includes("Secret")

test("a removed answer takes the earlier answers in its place, and a replaced one is found by its id", async () => {
  const [id, ids] = ["versions", []]
  const session = starcite.session(id)
  for (const answer of ["Secret 1", "Secret 2", "Harmless"]) {
    const body =
      ids.length === 0 ? { id, messages: [question("q")] } : regeneration(id, question("q"))
    await post(body, words(answer))
    ids.push((await load(id)).messages[1].id)
  }
  const fork = await session.fork()
  await redactMessage(fork, ids[2], { forks: true })
  assert.deepEqual(
    [await hasSecret(fork), await stored(fork.id), await hasSecret(session)],
    [false, ["q"], true],
  )
  await redactMessage(session, ids[1])
  assert.deepEqual([await hasSecret(session), await stored(id)], [false, ["q", "Harmless"]])
})

test("the copies that forks have stored are named, or removed", async () => {
  for (const forks of [false, true]) {
    const session = await starcite.create()
    const secret = question("q", "Secret")
    const ask = ({ id }) => post({ id, messages: [secret] })
    await post({ id: session.id, messages: [question("a")] })
    const [early, clean] = [await session.fork(), await session.fork()]
    await ask(session)
    const middle = await session.fork()
    const orphan = await middle.fork()
    await ask(early)
    await post(regeneration(orphan.id, secret))
    await middle.delete()
    if (!forks) {
      assert.deepEqual(
        (await redactMessage(session, "q", { forks })).kept_by.sort(),
        [early.id, orphan.id].sort(),
      )
    }
    assert.equal((await redactMessage(session, "q")).kept_by, undefined)
    for (const chat of [session, early, orphan]) {
      assert.deepEqual(
        [await hasSecret(chat), await stored(chat.id)],
        [false, ["a", "Because", "Because"]],
      )
    }
    assert.deepEqual((await clean.redactions()).ranges, [])
  }
})

test("forks lose the messages that an edit has replaced, and their own copies of them", async () => {
  const session = await starcite.create()
  const ask = ({ id }, message, answer) => post({ id, messages: [message] }, words(answer))
  const later = question("c", "Secret 3")
  await ask(session, question("a", "First"), "One")
  await ask(session, question("b", "Secret 1"), "Secret 2")
  await ask(session, later, "Secret 4")
  const [shared, branch] = [await session.fork(), await session.fork()]
  await post(regeneration(branch.id, later), words("Own"))
  const twig = await branch.fork()
  await ask(twig, question("c", "Reworded"), "Two")
  await ask(session, question("b", "Harmless"), "Three")

  assert.equal((await redactMessage(session, "b")).kept_by, undefined)
  const chats = [session, shared, branch, twig]
  assert.deepEqual(await Promise.all(chats.map(hasSecret)), [false, false, false, false])
  assert.deepEqual(await Promise.all(chats.map(({ id }) => stored(id))), [
    ["First", "One", "Three"],
    ["First", "One"],
    ["First", "One", "Own"],
    ["First", "One", "Reworded", "Two"],
  ])
})

test("a fork keeps the messages that its source still shows after a removal", async () => {
  const session = await starcite.create()
  const { id } = session
  await post({ id, messages: [question("a", "Secret 1")] }, words("One"))
  await post({ id, messages: [question("b", "Second")] }, words("Two"))
  const fork = await session.fork()
  await post({ id, messages: [question("a", "Secret 2")] }, words("Secret 3"))
  const [{ id: versionId }] = await listVersions(session, "a")
  const version = (await load(id)).newestSeq
  await post({ id, trigger: "switch-version", messageId: "a", versionId, version, messages: [] })

  await redactMessage(session, "a")
  for (const chat of [session, fork]) {
    assert.deepEqual(
      [await hasSecret(chat), await stored(chat.id)],
      [false, ["One", "Second", "Two"]],
    )
  }
})

test("a removal that fails at any request completes in all forks when it is repeated", async () => {
  const output = turn => turn.session.append("note").then(() => streamOf(words("Secret")))
  for (let [failing, hasFailed] = [0, true]; hasFailed; failing++) {
    const session = await starcite.create()
    const ask = ({ id }, message) => post({ id, messages: [message] }, output)
    const later = question("r", "Secret")
    for (const message of [question("q", "Secret"), later]) await ask(session, message)
    const middle = await session.fork()
    const orphan = await middle.fork()
    await post(regeneration(orphan.id, later), words("Own"))
    await middle.delete()
    await post({ id: session.id, messages: [question("q", "Secret again")] })

    let redactions = 0
    const refuses = url => url.includes("/redact?") && redactions++ === failing
    const client = new Starcite(server.url, {
      retryMs: 0,
      fetch: (url, init) => (refuses(url) ? Promise.reject("Offline") : fetch(url, init)),
    })
    const remove = () => redactMessage(client.session(session.id), "q")
    await remove().catch(({ code }) => (assert.equal(code, "no_answer"), remove()))
    hasFailed = failing < redactions
    assert.deepEqual(
      [await hasSecret(session), await hasSecret(orphan), await stored(session.id)],
      [false, false, ["Because"]],
      `request ${failing} fails`,
    )
    assert(hasFailed || 4 < redactions)
  }
})

test("values are stored as JSON.stringify gives them", async () => {
  class Decimal {
    digits = [19, 99]
    toJSON() {
      return this.digits.join(".")
    }
  }
  const output = {
    price: new Decimal(),
    url: new URL("https://shop.example/"),
    at: new Date(0),
    save() {},
  }
  const data = { type: "data-row-delta", data: output }
  const chunks = [call("1"), { type: "tool-output-available", toolCallId: "1", output }, data, data]
  assert.deepEqual((await post({ id: "json", messages: [question("a")] }, chunks)).errors, [])
  const json = JSON.parse(JSON.stringify(output))
  assert.deepEqual(
    (await load("json")).messages[1].parts.map(part => part.output ?? part.data),
    [json, json, json],
  )
  const { errors } = await post({ id: "json", messages: [question("b")] }, [{ ...data, data: 1n }])
  assert.match(errors[0].message, /BigInt/)
  assert.equal((await loadMessages(starcite.session("json"))).lastStatus, "failed")
})

test("the application gets an opening message of the assistant", async () => {
  await addMessage(await starcite.open("opening"), { ...question("Cancel it?"), role: "assistant" })
  assert.deepEqual(textsOf((await post({ id: "opening", messages: [question("Yes")] })).messages), [
    "Cancel it?",
    "Yes",
  ])
})

test("added messages wait for the answer, and each is stored once", async () => {
  const session = await starcite.create()
  let adding
  const { errors } = await post({ id: session.id, messages: [question("q")] }, async () => {
    adding = Promise.all([..."abca"].map(id => addMessage(session, question(id))))
    await assert.rejects(addMessage(session, question("d"), { waitMs: 0 }), { code: "run_active" })
    return streamOf(words("Because"))
  })
  await adding
  assert.deepEqual(await addMessage(session, question("q", "Other")), question("q"))
  for (const message of [
    undefined,
    { role: "user", content: "Hi" },
    { role: "assistant", parts: [] },
  ]) {
    await assert.rejects(addMessage(session, message), {
      code: "invalid_event",
      message: /role|parts/,
    })
  }
  const texts = await stored(session.id)
  assert.deepEqual(
    [errors, texts.slice(0, 2), texts.slice(2).sort()],
    [[], ["q", "Because"], [..."abc"]],
  )
})

test("a function that returns chunks reports its usage", async () => {
  await post({ id: "usage", messages: [question("q")] }, ({ addUsage }) => {
    for (const n of [1, 2]) {
      addUsage({ inputTokens: n, inputTokenDetails: { cacheReadTokens: n }, raw: { tier: 1 } })
    }
    return streamOf(words("Because"))
  })
  const { messages, details } = await loadMessages(starcite.session("usage"))
  assert.deepEqual(details[messages[1].id].usage, {
    inputTokens: 3,
    inputTokenDetails: { cacheReadTokens: 3 },
  })
})

test("the answers that version 0.3.0 stored get their status from their run", async () => {
  const session = await starcite.create()
  const [live, statuses] = [await load(session.id), ["failed", "done", "stopped", "failed"]]
  for (const [position, status] of statuses.entries()) {
    const [run, message] = [
      await session.begin(),
      { ...question(`a${position}`), role: "assistant" },
    ]
    await run.append("ai.message", { position, message: { ...message, parts: [] }, partial: true })
    await run.append("ai.message", { position, message })
    await run.end({ status })
  }
  await live.catchUp()
  for (const { details } of [live.summary, await loadMessages(session)]) {
    assert.deepEqual(
      Object.values(details).map(({ status }) => status),
      statuses,
    )
  }
})

test("readers get a message that arrives during the scan for the last ones", async () => {
  const session = await starcite.create()
  for (const id of "ab") await addMessage(session, question(id))
  const { seq } = (await session.events({ last: 1, types: ["ai.message"] })).events[0]
  // Such a page ends before its `last_seq`.
  const early = (url, init) => fetch(url.replace("last=", `before=${seq}&limit=`), init)
  const reader = new Starcite(server.url, { fetch: early }).session(session.id)
  const transcript = await Transcript.load(reader, 1)
  await transcript.catchUp()
  assert.deepEqual(textsOf(transcript.messages), ["a", "b"])

  const events = reader.follow({ last: 1, types: ["ai.message"] })
  const next = async () => (await events.next()).value.payload.message.id
  const first = await next()
  await addMessage(session, question("c"))
  const second = await next()
  await events.return()
  assert.deepEqual([first, second], ["a", "b"])
})
