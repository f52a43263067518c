// Chats of several users, with the real route, transport and `Chat`, on a server that requires tokens.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import {
  getToolName,
  isToolUIPart,
  lastAssistantMessageIsCompleteWithApprovalResponses as hasApprovals,
  lastAssistantMessageIsCompleteWithToolCalls as hasOutputs,
} from "ai"
import { addMessage, loadMessages, redactMessage } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { Script } from "./ai/model.js"
import { fromGuide, generateWith, idle, openPage, route, shows, textsOf } from "./ai/pages.js"
import { user } from "./frameworks.js"
import { serveWithTokens } from "./issuer.js"
import { numbers } from "./server.js"

const { server, sign } = await serveWithTokens({ after })
const backend = new Starcite(server.url, { token: sign(3600) })
const sendAutomaticallyWhen = state => hasApprovals(state) || hasOutputs(state)

/**
 * A shared chat. `open` gives a user's page. Its `fetch` reaches the server from the route, and
 * `around` wraps the requests to the route.
 */
async function share(context) {
  const [session, script] = [await backend.create(), new Script()]
  async function open(user, { fetch, around = send => send(), ...options } = {}) {
    const token = sign(3600, { sub: `user:${user}`, session_id: session.id })
    const send = route(new Starcite(server.url, { token, fetch }), generateWith(script))
    const post = (...request) => around(() => send(...request))
    return openPage(context, new Starcite(server.url, { token }), session.id, post, options)
  }
  return { session, script, open, stored: async () => textsOf(await loadMessages(session)) }
}

const detailsOf = page => page.messages.map(({ id }) => page.getState().details[id])
const unavailable = () => new Response("Bad Gateway", { status: 502 })
const results = script =>
  script.prompts
    .at(-1)
    .filter(({ role }) => role === "tool")
    .flatMap(({ content }) => content)

for (const isStored of [false, true]) {
  test(`a message is stored once if another takes over ${isStored ? "before its lost response" : "before it"}`, async context => {
    const { open, stored } = await share(context)
    const bob = await open("bob")
    let appends = 0
    const ann = await open("ann", {
      async fetch(url, init) {
        if (!url.includes("/append") || 0 < appends++) return fetch(url, init)
        if (isStored) await fetch(url, init)
        await bob.ask("From Bob")
        return unavailable()
      },
    })
    await ann.ask("From Ann")
    const expected = isStored
      ? ["From Ann", "From Bob", "Answer 1"]
      : ["From Bob", "Answer 1", "From Ann", "Answer 2"]
    for (const page of [ann, bob]) await shows(page, "ready", ...expected)
    assert.deepEqual(await stored(), expected)
  })
}

test("the messages of many users who send at once are all stored", async context => {
  const { open, stored } = await share(context)
  const names = numbers(6).map(n => `u${n}`)
  const pages = await Promise.all(names.map(name => open(name)))
  await Promise.all(pages.map((page, n) => page.ask(names[n])))
  const texts = await stored()
  assert.deepEqual(texts.filter(text => names.includes(text)).sort(), names)
  for (const page of pages) await shows(page, "ready", ...texts)
})

test("an unsent message stays with its error while the chat goes on", async context => {
  const { open, script, stored } = await share(context)
  let requests = 0
  const [ann, bob] = [
    await open("ann", { around: send => (requests++ ? send() : unavailable()) }),
    await open("bob"),
  ]
  await ann.ask("Unsent")
  void bob.ask("Count")
  await shows(ann, "error", "Count", "", "Unsent")
  script.release()
  await shows(ann, "error", "Count", "1 2 3 4", "Unsent")
  const { error } = ann
  assert.deepEqual([error.code, requests], ["route_failed", 1])

  await ann.ask("Next")
  await shows(ann, "ready", "Count", "1 2 3 4", "Unsent", "Next", "Answer 2")
  assert.deepEqual(detailsOf(ann)[2], { status: "unsent", error })
  await ann.regenerate({ messageId: ann.messages[2].id })
  const all = ["Count", "1 2 3 4", "Next", "Answer 2", "Unsent", "Answer 3"]
  await shows(ann, "ready", ...all)
  assert.deepEqual([await stored(), detailsOf(ann)[4].status], [all, "done"])
})

test("a message whose response is lost appears once, with its answer", async context => {
  const ann = await (await share(context)).open("ann", { around: send => send().then(unavailable) })
  await ann.ask("Hello")
  await eventually(
    () => [textsOf(ann), detailsOf(ann).map(it => it?.status)],
    [
      ["Hello", "Answer 1"],
      ["done", "done"],
    ],
  )
})

test("an edit does not remove a message that was sent at the same time", async context => {
  const { open, stored } = await share(context)
  const bob = await open("bob")
  await bob.ask("First")
  const ann = await open("ann", { around: send => bob.ask("Second").then(send) })
  await ann.sendMessage({ text: "Edited", messageId: ann.messages[0].id })
  await shows(ann, "error", "Edited", "Answer 1", "Second", "Answer 2")
  assert.deepEqual([ann.error.code, detailsOf(ann)[0].status], ["chat_changed", "unsent"])
  assert.deepEqual(await stored(), ["First", "Answer 1", "Second", "Answer 2"])
})

test("a cut removes no question of another user, also at its retry", async context => {
  const { open, stored } = await share(context)
  const [ann, bob] = [await open("ann"), await open("bob")]
  await bob.ask("First")
  await ann.ask("Second")
  const all = ["First", "Answer 1", "Second", "Answer 2"]
  await shows(bob, "ready", ...all)
  bob.messages = []
  await bob.ask("Cleared")
  await shows(bob, "error", "Cleared", ...all.slice(1))
  await bob.regenerate({ messageId: bob.messages[0].id })
  assert.deepEqual([bob.error.code, await stored()], ["forbidden_cut", all])

  await shows(ann, "ready", ...all)
  ann.messages = ann.messages.slice(0, 2)
  await ann.ask("Edited")
  assert.deepEqual(await stored(), ["First", "Answer 1", "Edited", "Answer 3"])
})

test("regenerating does not undo an edit that was sent at the same time", async context => {
  const { open, stored } = await share(context)
  const ann = await open("ann")
  await ann.ask("First")
  const edit = () => ann.sendMessage({ text: "Edited", messageId: ann.messages[0].id })
  const bob = await open("bob", { around: send => edit().then(send) })
  await shows(bob, "ready", "First", "Answer 1")
  await bob.regenerate()
  await shows(bob, "error", "Edited", "Answer 2")
  assert.deepEqual([bob.error.code, await stored()], ["chat_changed", ["Edited", "Answer 2"]])
})

/** Bob regenerates an answer, and `interfere` runs before his route first requests the path. */
async function regenerateDuring(context, path, interfere) {
  const chat = await share(context)
  const ann = await chat.open("ann")
  await ann.ask("Secret")
  let requests = 0
  const bob = await chat.open("bob", {
    async fetch(url, init) {
      if (url.includes(path) && requests++ === 0) await interfere(chat.session, ann.messages[0].id)
      return fetch(url, init)
    },
  })
  await shows(bob, "ready", "Secret", "Answer 1")
  await bob.regenerate()
  return { ...chat, bob }
}

for (const path of ["/events", "/runs", "/append"]) {
  test(`regenerating does not restore a question that is removed before ${path}`, async context => {
    const { bob, stored } = await regenerateDuring(context, path, redactMessage)
    await shows(bob, "error", "Answer 1")
    assert.deepEqual([bob.error.code, await stored()], ["chat_changed", ["Answer 1"]])
    assert.equal(detailsOf(bob)[0].status, "done")
  })
}

test("regenerating does not restore a deleted chat", async () => {
  const messages = [{ id: "q", role: "user", parts: [{ type: "text", text: "Secret" }] }]
  const trigger = "regenerate-message"
  const body = JSON.stringify({ id: "gone", trigger, messages, storedId: "q" })
  assert.equal(
    (await route(backend, assert.fail, { anyOwner: true })("", { method: "POST", body })).status,
    404,
  )
  await assert.rejects(backend.session("gone").get(), { code: "session_not_found" })
})

test("regenerating succeeds beside an event of the application", async context => {
  const { bob } = await regenerateDuring(context, "/append", session => session.append("seen", {}))
  await shows(bob, "ready", "Secret", "Answer 2")
})

test("regenerating stores a question that the application has set", async context => {
  const { open, stored } = await share(context)
  const ann = await open("ann")
  for (const [n, text] of ["Added", "Edited"].entries()) {
    ann.messages = [{ id: "own", role: "user", parts: [{ type: "text", text }] }]
    await ann.regenerate()
    assert.deepEqual(await stored(), [text, `Answer ${n + 1}`])
  }
})

test("regenerating works after the removal of an answer or of its question", async context => {
  const { open, session, stored } = await share(context)
  const ann = await open("ann")
  const remove = index => redactMessage(session, ann.messages.at(index).id)
  for (const text of ["One", "Two"]) await ann.ask(text)
  await remove(-1)
  await shows(ann, "ready", "One", "Answer 1", "Two")
  await ann.regenerate()
  await remove(-2)
  await shows(ann, "ready", "One", "Answer 1", "Answer 3")
  await ann.regenerate()
  await shows(ann, "ready", "One", "Answer 1", "Answer 4")
  assert.deepEqual(await stored(), textsOf(ann))

  for (const index of [-1, 0]) await remove(index)
  await shows(ann, "ready", "Answer 1")
  await ann.regenerate()
  await shows(ann, "error", "Answer 1")
  assert.match(ann.error.message, /no message precedes it/)
})

test("the model learns that an interrupted tool may have taken effect", async context => {
  const { open, script } = await share(context)
  const ann = await open("ann")
  void ann.ask("Wait")
  await shows(ann, "streaming", "Wait", "input-available")
  await ann.ask("Thanks")
  assert.match(results(script)[0].output.value, /may have taken effect/)
})

test("a page tool that was called while no page was open waits for its output", async context => {
  const { open, script, session } = await share(context)
  const messages = [{ id: "q", role: "user", parts: [{ type: "text", text: "Locate" }] }]
  await route(backend, generateWith(script), { anyOwner: true })("", {
    method: "POST",
    body: JSON.stringify({ id: session.id, messages }),
  })
  await idle(session)
  const ann = await open("ann", { sendAutomaticallyWhen, onToolCall: assert.fail })
  assert.deepEqual(
    [detailsOf(ann)[1].status, (await loadMessages(session)).lastStatus],
    ["waiting", "waiting"],
  )
  const runWaitingTools = await fromGuide("function runWaitingTools", { getToolName, isToolUIPart })
  await runWaitingTools(ann, () => "Oslo")
  await shows(ann, "ready", "Locate", "output-availableAnswer 2")
  assert.equal(ann.getState().lastStatus, "done")
})

test("only the user who asked answers a page tool", async context => {
  const { open, script, stored } = await share(context)
  const statuses = []
  const around = send => send().then(response => (statuses.push(response.status), response))
  const [ann, bob] = [
    await open("ann", { sendAutomaticallyWhen }),
    await open("bob", { sendAutomaticallyWhen, around }),
  ]
  const locate = (page, output) =>
    page.addToolOutput({ toolCallId: page.lastMessage.parts.at(-1).toolCallId, output })
  await ann.ask("Locate")
  await shows(bob, "ready", "Locate", "input-available")
  assert.equal(bob.getState().askedBy, "user:ann")
  await locate(bob, "Bob's home")
  await shows(bob, "ready", "Locate", "input-available")
  assert.deepEqual(statuses, [403])
  await locate(await open("ann", { sendAutomaticallyWhen }), "Ann's home")
  for (const page of [ann, bob]) await shows(page, "ready", "Locate", "output-availableAnswer 2")
  assert.equal(results(script)[0].output.value, "Ann's home")

  // An output can also travel with the next question.
  await ann.ask("Locate")
  const eve = await open("eve")
  await locate(eve, "Eve's home")
  await eve.ask("Hello")
  assert.equal((await stored())[3], "output-error")
})

test("another user's approval counts beside the asker's tool output", async context => {
  const { open, script } = await share(context)
  const ann = await open("ann", { sendAutomaticallyWhen })
  await ann.ask("Travel")
  const bob = await open("bob", { sendAutomaticallyWhen })
  const [{ toolCallId }, { approval }] = bob.lastMessage.parts.slice(-2)
  await ann.addToolOutput({ toolCallId, output: "Ann's home" })
  await bob.addToolOutput({ toolCallId, output: "Bob's home" })
  await bob.addToolApprovalResponse({ id: approval.id, approved: true })
  for (const page of [ann, bob]) {
    await shows(page, "ready", "Travel", "output-availableoutput-availableAnswer 2")
  }
  assert.deepEqual(
    results(script).map(({ output }) => output.value),
    ["Ann's home", "Booked Oslo"],
  )
  assert.deepEqual(script.booked, ["Oslo"])
  const { author, usage } = detailsOf(bob)[1]
  assert.deepEqual([author, usage.inputTokens, usage.outputTokens], ["user:ann", 22, 14])
})

test("live pages, reloaded pages and the backend have the same details", async context => {
  const { open, script, session } = await share(context)
  const ann = await open("ann")
  await ann.ask("Hello")
  const [asked] = detailsOf(ann)
  const bob = await open("bob")
  await bob.regenerate()
  script.release()
  await bob.ask("Fail")
  await eventually(async () => !(await session.get()).run)
  void bob.ask("Count")
  await eventually(() => textsOf(ann).slice(-2), ["Count", "1 2 "])
  const during = await loadMessages(session, { last: 2 })
  assert.deepEqual(
    [textsOf(during), during.lastStatus, during.hasOlder],
    [["Count", "1 2 "], "streaming", true],
  )
  await ann.ask("Bye")
  await addMessage(session, { role: "assistant", parts: [{ type: "text", text: "Shipped" }] })

  const { messages, details } = await loadMessages(session)
  const all = messages.map(({ id }) => details[id])
  assert.deepEqual(
    all.map(({ author, status, usage }) => [author, status, usage?.totalTokens]),
    [
      ["user:ann", "done", undefined],
      ["user:bob", "done", 18],
      ["user:bob", "done", undefined],
      ["user:bob", "failed", undefined],
      ["user:bob", "done", undefined],
      ["user:bob", "stopped", undefined],
      ["user:ann", "done", undefined],
      ["user:ann", "done", 18],
      ["service:backend", "done", undefined],
    ],
  )
  assert.deepEqual(all[0], asked)
  assert.equal(asked.time, (await session.events({ types: ["ai.message"] })).events[0].inserted_at)
  for (const page of [ann, bob, await open("eve")]) await eventually(() => detailsOf(page), all)
})

test("the backend completes a removal that a user's token could not take to a fork", async context => {
  const session = await backend.create({ owner: { type: "user", id: "ann" } })
  const ann = await user(backend, server.url, "ann")
  const page = await openPage(context, ann, session.id, route(ann, generateWith(new Script())))
  await page.ask("Hello")
  await idle(session)
  const fork = await session.fork()
  await page.regenerate()
  await idle(session)

  const { id } = page.lastMessage
  await assert.rejects(redactMessage(ann.session(session.id), id), { status: 403 })
  assert.equal((await redactMessage(session, id)).kept_by, undefined)
  for (const chat of [session, fork]) {
    assert.doesNotMatch(JSON.stringify(await chat.events()), /Answer/)
  }
})

test("a fork that the caller cannot reach is named, and refuses the removal", async () => {
  const principal = { tenant_id: "acme", id: "ann", type: "user" }
  const session = await backend.create({ owner: principal })
  for (const id of "ab") {
    await addMessage(session, { id, role: "user", parts: [{ type: "text", text: id }] })
  }
  const fork = await session.fork()
  const { token } = await backend.issueToken({
    principal,
    scopes: ["session:read", "session:delete"],
  })
  const own = new Starcite(server.url, { token }).session(session.id)
  assert.deepEqual((await redactMessage(own, "a", { forks: false })).kept_by, [fork.id])
  await assert.rejects(redactMessage(own, "b"), { status: 403 })
  await redactMessage(session, "b")
  assert.deepEqual(textsOf(await loadMessages(fork)), ["a"])
})
