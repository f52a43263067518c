// What a user has typed, decided or stopped takes effect once, and as the user saw the chat.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { Chat } from "@ai-sdk/react"
import { loadMessages } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { eventually } from "./ai/browser.js"
import { idle, mount, openPage, shows, textsOf } from "./ai/pages.js"
import { DELTA, END, START, endsOf, queuedTexts, scripted, storedTexts } from "./ai/scripted.js"
import { serve } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)
const QUEUE = { settings: { queue: true }, continues: true }

const STEP = { type: "start-step" }
const call = (toolCallId, input = {}) => {
  return { type: "tool-input-available", toolCallId, toolName: "tool", input }
}
const output = (toolCallId, value) => ({ type: "tool-output-available", toolCallId, output: value })
const APPROVAL = [
  STEP,
  call("x"),
  { type: "tool-approval-request", toolCallId: "x", approvalId: "a" },
]

const approve = page => page.addToolApprovalResponse({ id: "a", approved: true })
const statusesOf = page => page.messages.map(({ id }) => page.getState().details[id]?.status)
const writeAll = async (chat, index, ...chunks) => (await chat.write(index, ...chunks)).close()
/** Long enough for a page to send a request that it must not send. */
const settle = () => pause(300)

/** Passes requests on, fails them, or holds them until `open`. */
function gate(fetch) {
  let [held, release] = []
  return {
    isFailing: false,
    hold: () => void (held = new Promise(resolve => (release = resolve))),
    open: () => release(),
    async pass(url, init) {
      await held
      if (this.isFailing) return new Response("Blocked", { status: 403 })
      return fetch(url, init)
    },
  }
}

async function openGated(chat, options) {
  const network = gate(chat.send)
  return [await chat.open(options, (url, init) => network.pass(url, init)), network]
}

test("the route's own tools continue no answer, in any tab, but `sendMessage()` does", async context => {
  const chat = await scripted(context, starcite)
  const [page, watcher] = [await chat.open(QUEUE), await chat.open(QUEUE)]
  void page.ask("Find it")
  await chat.write(0, STEP, call("x"), output("x", "Nothing"))
  await shows(watcher, "streaming", "Find it", "output-available")
  await writeAll(chat, 0)
  for (const tab of [page, watcher]) await shows(tab, "ready", "Find it", "output-available")
  await settle()
  assert.equal(chat.calls.length, 1)

  void page.sendMessage()
  await chat.finish(1, "Found")
  await shows(watcher, "ready", "Find it", "output-availableFound")
})

test("the route's own tools continue no answer in a page that has left", async context => {
  const chat = await scripted(context, starcite)
  const page = await chat.open(QUEUE)
  void page.ask("Find it")
  await chat.write(0, STEP, call("x"), output("x", "Nothing"))
  await shows(page, "streaming", "Find it", "output-available")
  page.leave()
  await writeAll(chat, 0)
  await idle(chat.session)
  await settle()
  assert.equal(chat.calls.length, 1)
})

test("a queued message waits for an approval that the user had not seen", async context => {
  const chat = await scripted(context, starcite)
  const page = await chat.open(QUEUE)
  for (const text of ["Book", "Remark"]) void page.ask(text)
  await eventually(() => queuedTexts(page), ["Remark"])
  await writeAll(chat, 0, ...APPROVAL)
  await shows(page, "ready", "Book", "approval-requested")
  await settle()
  assert.deepEqual(queuedTexts(page), ["Remark"])

  await approve(page)
  await writeAll(chat, 1, output("x", "Booked"))
  assert.deepEqual((await chat.call(2)).asked, ["Book", "output-available", "Remark"])
})

test("a queued message waits for a tool of the page", async context => {
  const chat = await scripted(context, starcite)
  const page = await chat.open(QUEUE)
  for (const text of ["Locate", "Remark"]) void page.ask(text)
  await eventually(() => queuedTexts(page), ["Remark"])
  await writeAll(chat, 0, STEP, call("x"))
  await shows(page, "ready", "Locate", "input-available")
  await settle()

  await page.addToolOutput({ toolCallId: "x", output: "Oslo" })
  await chat.finish(1, "a")
  assert.deepEqual((await chat.call(2)).asked, ["Locate", "output-availablea", "Remark"])
})

test("a message that is typed after the approval was shown releases the queue", async context => {
  const chat = await scripted(context, starcite)
  const page = await chat.open(QUEUE)
  for (const text of ["Book", "Remark"]) void page.ask(text)
  await eventually(() => queuedTexts(page), ["Remark"])
  await writeAll(chat, 0, ...APPROVAL)
  await shows(page, "ready", "Book", "approval-requested")

  void page.ask("Never mind")
  await chat.finish(1, "a")
  assert.deepEqual((await chat.call(2)).asked, [
    "Book",
    "output-denied",
    "Remark",
    "a",
    "Never mind",
  ])
})

test("a message that arrives late does not deny another tab's approval", async context => {
  const chat = await scripted(context, starcite)
  const [[late, network], other] = [await openGated(chat, QUEUE), await chat.open(QUEUE)]
  network.hold()
  void late.ask("Late")
  void other.ask("Book")
  await writeAll(chat, 0, ...APPROVAL)
  await shows(other, "ready", "Book", "approval-requested")

  network.open()
  await eventually(() => queuedTexts(late), ["Late"])
  await shows(late, "ready", "Book", "approval-requested")
  assert.deepEqual(await endsOf(chat.session), ["done"])
})

test("an approval outlasts the chunks that follow it while a message is queued", async context => {
  const chat = await scripted(context, starcite)
  const page = await chat.open(QUEUE)
  for (const text of ["Book", "Remark"]) void page.ask(text)
  await chat.write(0, ...APPROVAL)
  await shows(page, "streaming", "Book", "approval-requested")
  await approve(page)
  await writeAll(chat, 0, START, DELTA, END)
  assert.deepEqual((await chat.call(1)).asked, ["Book", "approval-respondeda"])
})

test("an approval is sent although an unsent message follows its answer", async context => {
  const chat = await scripted(context, starcite)
  const [page, network] = await openGated(chat, QUEUE)
  void page.ask("Book")
  await writeAll(chat, 0, ...APPROVAL)
  await shows(page, "ready", "Book", "approval-requested")
  network.isFailing = true
  await page.ask("Unsent")
  network.isFailing = false

  await approve(page)
  await writeAll(chat, 1, output("x", "Booked"))
  await shows(page, "ready", "Book", "output-available", "Unsent")
  await eventually(() => statusesOf(page), ["done", "done", "unsent"])
})

test("a retry keeps the later unsent messages, and waits for the answer in progress", async context => {
  const chat = await scripted(context, starcite)
  const [page, network] = await openGated(chat, QUEUE)
  network.isFailing = true
  for (const text of ["One", "Two", "Three"]) await page.ask(text)
  await eventually(() => statusesOf(page), ["unsent", "unsent", "unsent"])
  network.isFailing = false
  const [one, two] = page.messages

  void page.regenerate({ messageId: one.id })
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "Two", "Three", "One", "a")
  void page.regenerate({ messageId: two.id })
  await eventually(() => [queuedTexts(page), textsOf(page)], [["Two"], ["Three", "One", "a"]])

  await writeAll(chat, 0, END)
  await chat.finish(1, "b")
  await shows(page, "ready", "Three", "One", "a", "Two", "b")
  assert.deepEqual(await endsOf(chat.session), ["done", "done"])
})

test("a discarded message leaves the details at the next render", async context => {
  const [page, network] = await openGated(await scripted(context, starcite), QUEUE)
  network.isFailing = true
  await page.ask("One")
  await eventually(() => statusesOf(page), ["unsent"])
  await settle()
  page.messages = []
  page.storedChat.connect(page)
  assert.deepEqual(page.getState().details, {})
})

test("a message after a discarded edit replaces no question", async context => {
  const chat = await scripted(context, starcite)
  const [page, network] = await openGated(chat, QUEUE)
  void page.ask("One")
  await chat.finish(0, "a")
  await shows(page, "ready", "One", "a")
  network.isFailing = true
  await page.sendMessage({ text: "Edited", messageId: page.messages[0].id })
  await shows(page, "error", "Edited", "a")
  network.isFailing = false

  page.messages = page.messages.slice(1)
  page.storedChat.connect(page)
  void page.ask("Two")
  await chat.finish(1, "b")
  await shows(page, "ready", "One", "a", "Two", "b")
})

test("a queued edit is kept if its unsent original is stored after all", async context => {
  const chat = await scripted(context, starcite)
  let late
  const page = await chat.open(QUEUE, (url, init) => {
    if (late) return chat.send(url, init)
    late = { ...init, body: JSON.stringify({ ...JSON.parse(init.body), canWait: false }) }
    return new Response("Blocked", { status: 403 })
  })
  await page.ask("Two")
  await eventually(() => statusesOf(page), ["unsent"])
  const [unsent] = page.messages
  void (await chat.open()).ask("One")
  await chat.write(0, START, DELTA)
  await eventually(() => textsOf(page).includes("One"))
  void page.sendMessage({ text: "Edited", messageId: unsent.id })
  await eventually(() => queuedTexts(page), ["Edited"])

  await chat.send("", late)
  await chat.finish(1, "b")
  await chat.finish(2, "c")
  await eventually(() => textsOf(page).slice(-4), ["Two", "b", "Edited", "c"])
})

test("the retry of a message that has just been stored after all ends no answer", async context => {
  const chat = await scripted(context, starcite)
  let late
  const page = await chat.open(QUEUE, (url, init) => {
    if (late) return chat.send(url, init)
    late = init
    return new Response("Blocked", { status: 403 })
  })
  await page.ask("One")
  await eventually(() => statusesOf(page), ["unsent"])

  // The page shows what its tail has brought only after a timer.
  const { setTimeout } = globalThis
  const held = []
  const timers = context.mock.method(globalThis, "setTimeout", (callback, ms, ...rest) =>
    ms === undefined ? held.push(callback) : setTimeout(callback, ms, ...rest),
  )
  await chat.send("", late)
  await chat.write(0, START, DELTA)
  await eventually(() => 0 < held.length)
  await settle()
  void page.regenerate({ messageId: page.messages[0].id })
  await settle()
  timers.mock.restore()
  for (const callback of held) callback()

  assert.equal(chat.calls.length, 1)
  await writeAll(chat, 0, END)
  await shows(page, "ready", "One", "a")
  assert.deepEqual([queuedTexts(page), chat.calls.length], [[], 1])
})

test("a transport keeps queued and unsent messages for its next page, but no removed one", async context => {
  const chat = await scripted(context, starcite)
  const [page, network] = await openGated(chat, QUEUE)
  network.isFailing = true
  for (const text of ["Unsent", "Removed"]) await page.ask(text)
  await eventually(() => statusesOf(page), ["unsent", "unsent"])
  network.isFailing = false
  for (const text of ["One", "Queued"]) void page.ask(text)
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "Unsent", "Removed", "One", "a")
  page.messages = page.messages.toSpliced(1, 1)
  page.leave()
  await page.stop()
  await writeAll(chat, 0, END)
  await idle(chat.session)

  const next = await mount(context, page.storedChat)
  await chat.finish(1, "b")
  await shows(next, "ready", "One", "a", "Unsent", "Queued", "b")
})

test("the messages of a tab are stored in their order, also if it leaves", async context => {
  const chat = await scripted(context, starcite)
  const network = gate(chat.send)
  network.hold()
  let requests = 0
  const page = await chat.open({}, (url, init) =>
    requests++ === 0 ? network.pass(url, init) : chat.send(url, init),
  )
  for (const text of ["One", "Two"]) void page.ask(text)
  await eventually(() => statusesOf(page), ["sending", "sending"])
  page.leave()
  await page.stop()
  await settle()
  network.open()
  await chat.finish(1, "b")
  await eventually(() => storedTexts(chat.session), ["One", "Two", "b"])
})

test("a message that is stored after its page has left is no longer pending", async context => {
  const chat = await scripted(context, starcite)
  const [page, network] = await openGated(chat, QUEUE)
  network.hold()
  void page.ask("One")
  await eventually(() => statusesOf(page), ["sending"])
  page.leave()
  await page.stop()
  await settle()
  network.open()
  await chat.finish(0, "a")
  await eventually(() => page.getState().details[page.messages[0].id]?.status !== "sending")
})

test("a page that returns can approve before its transport has loaded", async context => {
  const chat = await scripted(context, starcite)
  const page = await chat.open(QUEUE)
  void page.ask("Book")
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "Book", "a")
  page.leave()
  await page.stop()
  await settle()
  await writeAll(chat, 0, END, ...APPROVAL)
  await idle(chat.session)

  const { messages } = await loadMessages(chat.session)
  const transport = page.storedChat
  const sendAutomaticallyWhen = transport.shouldContinue
  const next = new Chat({ id: transport.id, transport, messages, sendAutomaticallyWhen })
  const setMessages = update => void (next.messages = update(next.messages))
  const leave = transport.connect({ setMessages, sendMessage: next.sendMessage })
  context.after(() => (leave(), next.stop()))
  await approve(next)
  await eventually(() => chat.calls.length, 2)
  await writeAll(chat, 1)
})

/** A page in the middle of an answer, whose requests to Starcite then pass a gate. */
async function openStreaming(context, chat, options) {
  const network = gate(fetch)
  const client = new Starcite(server.url, { fetch: (url, init) => network.pass(url, init) })
  const page = await openPage(context, client, chat.session.id, chat.send, options)
  void page.ask("One")
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "One", "a")
  return [page, network]
}

test("a stop does not look done before it reaches the server", async context => {
  const chat = await scripted(context, starcite)
  const [page, network] = await openStreaming(context, chat)
  network.hold()
  await page.stop()
  await shows(page, "submitted", "One", "a")
  network.open()
  await shows(page, "ready", "One", "a")
  await eventually(() => endsOf(chat.session), ["stopped"])
})

test("a failure of the tail during a slow stop is reported after it", async context => {
  const chat = await scripted(context, starcite)
  let errors = 0
  const [page, network] = await openStreaming(context, chat, { onError: () => errors++ })
  network.hold()
  await page.stop()
  await shows(page, "submitted", "One", "a")
  await chat.session.delete()
  await settle()
  const errorsDuringStop = errors
  network.open()
  await eventually(() => page.status, "error")
  // An open answer would keep the process alive, and the test's end needs a session.
  const { out } = await chat.call(0)
  out.error(new Error("The model has gone"))
  await starcite.create({ id: chat.session.id })
  assert.equal(errorsDuringStop, 0)
})

test("an approval is sent although it follows a stop that came too late", async context => {
  const chat = await scripted(context, starcite)
  const [page, network] = await openStreaming(context, chat, QUEUE)
  await chat.write(0, END, ...APPROVAL)
  await shows(page, "streaming", "One", "aapproval-requested")
  network.hold()
  await page.stop()
  await shows(page, "submitted", "One", "aapproval-requested")
  await approve(page)

  await writeAll(chat, 0)
  assert.deepEqual((await chat.call(1)).asked, ["One", "aapproval-responded"])
  network.open()
})

test("a stop that fails is reported, and the answer goes on in the page", async context => {
  const chat = await scripted(context, starcite)
  const errors = []
  const [page, network] = await openStreaming(context, chat, {
    onError: error => errors.push(error),
  })
  network.isFailing = true
  await page.stop()
  await chat.write(0, DELTA)
  await shows(page, "streaming", "One", "aa")
  assert.deepEqual(
    errors.map(({ status }) => status),
    [403],
  )
})

test("an approval is sent after a failed message has replaced its stream", async context => {
  const chat = await scripted(context, starcite)
  const [page, network] = await openGated(chat, { continues: true })
  void page.ask("Book")
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "Book", "a")
  network.isFailing = true
  await page.ask("Unsent")
  network.isFailing = false
  await writeAll(chat, 0, END, ...APPROVAL)
  await eventually(() => textsOf(page), ["Book", "aapproval-requested", "Unsent"])
  await approve(page)
  await chat.call(1)
})

for (const order of ["before", "after"]) {
  test(`an approval ${order} a failed message is sent when its answer ends`, async context => {
    const chat = await scripted(context, starcite)
    const [page, network] = await openGated(chat, { continues: true })
    void page.ask("Book")
    await chat.write(0, ...APPROVAL)
    await shows(page, "streaming", "Book", "approval-requested")
    if (order === "before") await approve(page)
    network.isFailing = true
    await page.ask("Unsent")
    network.isFailing = false
    if (order === "after") await approve(page)
    await writeAll(chat, 0)

    await chat.finish(1, "Booked")
    await eventually(() => textsOf(page)[1].endsWith("Booked"))
    assert.deepEqual([statusesOf(page).at(-1), chat.calls.length], ["unsent", 2])
  })
}

test("a stop cancels the continuation of an answer before an unsent message", async context => {
  const chat = await scripted(context, starcite)
  const network = gate(chat.send)
  let posts = 0
  const page = await chat.open({ continues: true }, (url, init) => {
    posts++
    return network.pass(url, init)
  })
  void page.ask("Book")
  await writeAll(chat, 0, ...APPROVAL)
  await shows(page, "ready", "Book", "approval-requested")
  await idle(chat.session)
  network.isFailing = true
  await page.ask("Unsent")

  network.hold()
  await approve(page)
  await eventually(() => posts, 3)
  await page.stop()
  network.open()
  await settle()
  assert.equal(posts, 3)
  await shows(page, "ready", "Book", "approval-requested", "Unsent")
})

/** A page whose approval has got these responses in place of the route's. */
async function approveDuring(context, ...statuses) {
  const chat = await scripted(context, starcite)
  const failures = []
  const page = await chat.open(QUEUE, (url, init) =>
    failures.length === 0 ? chat.send(url, init) : new Response("", { status: failures.shift() }),
  )
  void page.ask("Book")
  await writeAll(chat, 0, ...APPROVAL)
  await shows(page, "ready", "Book", "approval-requested")
  failures.push(...statuses)
  const options = { body: { tone: "dry" } }
  await page.addToolApprovalResponse({ id: "a", approved: true, options })
  return { chat, page }
}

test("an approval is sent again after an outage of the route", async context => {
  const { chat, page } = await approveDuring(context, 502, 503)
  await writeAll(chat, 1, output("x", "Booked"))
  await shows(page, "ready", "Book", "output-available")
  assert.deepEqual([chat.calls.length, chat.calls[1].body.tone], [2, "dry"])
})

test("an approval is sent although its whole answer's run was taken over", async context => {
  let ends = 0
  async function overtaken(url, init) {
    if (url.includes("/end") && ends++ === 0) {
      await (await chat.session.begin({ takeover: true })).end({ status: "failed" })
    }
    return fetch(url, init)
  }
  const chat = await scripted(context, new Starcite(server.url, { fetch: overtaken }))
  const page = await chat.open(QUEUE)
  void page.ask("Book")
  await writeAll(chat, 0, ...APPROVAL)
  await shows(page, "ready", "Book", "approval-requested")
  await eventually(() => endsOf(chat.session), ["lost", "failed"])
  await settle()
  await approve(page)
  await writeAll(chat, 1, output("x", "Booked"))
})

test("an approval that the route has refused waits for `sendMessage()`", async context => {
  const { chat, page } = await approveDuring(context, 401)
  await shows(page, "error", "Book", "approval-responded")
  // The first retry would come after a second.
  await pause(1500)
  assert.deepEqual([page.status, chat.calls.length], ["error", 1])
  void page.sendMessage()
  await writeAll(chat, 1, output("x", "Booked"))
  await shows(page, "ready", "Book", "output-available")
})

test("a stop that was pressed offline ends no later answer", async context => {
  const chat = await scripted(context, starcite)
  let [held, release] = []
  const transform = async (bytes, out) => (await held, out.enqueue(bytes))
  let pageRequests = Promise.resolve()
  async function offline(url, init) {
    await pageRequests
    const response = await fetch(url, init)
    return url.includes("/tail")
      ? new Response(response.body.pipeThrough(new TransformStream({ transform })), response)
      : response
  }
  const page = await openPage(
    context,
    new Starcite(server.url, { fetch: offline }),
    chat.session.id,
    chat.send,
  )
  void page.ask("One")
  await chat.write(0, START, DELTA)
  await shows(page, "streaming", "One", "a")

  let reconnect
  held = new Promise(resolve => (release = resolve))
  pageRequests = new Promise(resolve => (reconnect = resolve))
  await page.stop()
  await shows(page, "submitted", "One", "a")
  await writeAll(chat, 0, END)
  await idle(chat.session)
  void (await chat.open()).ask("Two")
  await chat.write(1, START, DELTA)

  // The stop goes out while the page's tail is still behind.
  reconnect()
  await shows(page, "ready", "One", "a")
  assert.equal((await chat.session.get()).run.stop, false)
  release()
  await shows(page, "streaming", "One", "a", "Two", "a")
})

test("an output that comes after a stop does not stay in the page", async context => {
  const chat = await scripted(context, starcite)
  const page = await chat.open(QUEUE)
  void page.ask("Locate")
  await chat.write(0, STEP, call("x"))
  await shows(page, "streaming", "Locate", "input-available")
  await page.stop()
  await shows(page, "ready", "Locate", "output-error")
  await idle(chat.session)
  await settle()

  await page.addToolOutput({ toolCallId: "x", output: "Oslo" })
  assert.deepEqual(textsOf(page), ["Locate", "output-available"])
  // `useStoredChat` connects again after each render.
  page.storedChat.connect(page)
  await shows(page, "ready", "Locate", "output-error")
})

test("a request has the responses of the page, and nothing that the chat stores", async context => {
  const chat = await scripted(context, starcite)
  const sizes = []
  const measure = (url, init) => (sizes.push(init.body.length), chat.send(url, init))
  const large = "x".repeat(200_000)
  const page = await chat.open({ continues: true }, measure)
  void page.ask("Look")
  // A provider may use an id again in its next step.
  await writeAll(
    chat,
    0,
    STEP,
    call("x", { large }),
    output("x", large),
    STEP,
    call("x", { large }),
  )
  await shows(page, "ready", "Look", "output-availableinput-available")
  const parts = page.lastMessage.parts.with(-1, {
    ...page.lastMessage.parts.at(-1),
    state: "output-available",
    output: "Oslo",
  })
  page.messages = page.messages.with(-1, { ...page.lastMessage, parts })
  void page.sendMessage()

  // The next message interrupts an answer whose output is only in its chunks so far.
  await chat.write(
    1,
    STEP,
    { ...call("y"), dynamic: true },
    { ...output("y", large), dynamic: true },
  )
  await shows(page, "streaming", "Look", "output-available".repeat(3))
  void page.ask("Thanks")
  await chat.finish(2, "a")
  await shows(page, "ready", "Look", "output-available".repeat(3), "Thanks", "a")

  const calls = page.messages[1].parts.filter(({ toolCallId }) => toolCallId)
  assert.deepEqual(
    calls.map(part => part.output.length),
    [large.length, 4, large.length],
  )
  assert.deepEqual(calls[1].input, { large })
  assert(Math.max(...sizes) < 1000, String(sizes))
})
