import assert from "node:assert/strict"
import { after, test } from "node:test"
import { Starcite, StarciteError } from "../starcite.js"
import { numbers, opened, serve, take, texts } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)

test("a session from its beginning to its end", async () => {
  const chat = await starcite.create({ id: "ses/1?", title: "Draft", metadata: { user: "7" } })
  await assert.rejects(starcite.create({ id: "ses/1?" }), {
    name: "StarciteError",
    code: "session_exists",
    status: 409,
  })
  assert.equal((await starcite.open("ses/1?")).id, chat.id)
  assert.equal((await (await starcite.open("ses_new", { title: "New" })).get()).title, "New")

  const { version } = await chat.update({
    title: "Final",
    metadata: { step: 2 },
    expectedVersion: 1,
  })
  assert.equal(version, 2)
  await assert.rejects(chat.update({ title: "", expectedVersion: 1 }), {
    code: "expected_version_conflict",
    details: { current_version: 2 },
  })
  const { title, metadata } = await chat.get()
  assert.deepEqual([title, metadata], ["Final", { step: 2, user: "7" }])

  assert.equal((await chat.archive()).archived, true)
  assert.equal((await chat.unarchive()).archived, false)
  assert.equal((await chat.close()).closed, true)
  await assert.rejects(chat.append("message"), { code: "session_closed" })
  await chat.delete()
  await assert.rejects(chat.get(), error => {
    assert(error instanceof StarciteError)
    assert.equal(error.request, "GET /v1/sessions/ses%2F1%3F")
    return error.code === "session_not_found"
  })
})

test("events are redacted, and readers pass them", async () => {
  const chat = await starcite.create()
  for (const text of "abc") await chat.append("message", { text })
  const fork = await chat.fork()
  const { ranges, kept_by } = await chat.redact(1, 1, { forks: false })
  assert.deepEqual([ranges, kept_by], [[{ from: 1, to: 1 }], [fork.id]])
  assert.equal((await chat.redact(1, 2)).kept_by, undefined)
  const { events } = await fork.events({ limit: 3 })
  assert.deepEqual(
    events.map(({ type }) => type),
    ["redacted", "redacted", "message"],
  )
  assert.deepEqual(await take(chat.answer({ since: 0 })), [])
  await assert.rejects(chat.redact(3, 3, { createdAt: "2020-01-01T00:00:00Z" }), {
    code: "resume_invalidated",
  })
})

test("the receipt of redactions can be read later", async () => {
  const chat = await starcite.create({ id: "receipt/1?" })
  for (const text of "abc") await chat.append("message", { text })
  assert.deepEqual((await chat.redactions()).ranges, [])
  await chat.redact(1)
  const { redacted_at } = await chat.redact(3)
  const receipt = await starcite.session(chat.id).redactions()
  assert.deepEqual(
    [receipt.ranges, receipt.redacted_at],
    [
      [
        { from: 1, to: 1 },
        { from: 3, to: 3 },
      ],
      redacted_at,
    ],
  )
})

test("a session that expires", async () => {
  const chat = await starcite.create({ ttlSeconds: 60 })
  assert.match((await chat.get()).expires_at, /^20/)
  assert.equal((await chat.update({ ttlSeconds: null })).expires_at, undefined)
})

test("lists are read to their end", async () => {
  for (const n of numbers(5)) {
    await starcite.create({ id: `list_${n}`, metadata: { list: "1", userName: n % 2 ? "a" : "b" } })
  }
  const ids = async options => (await take(starcite.list(options))).map(({ id }) => id)
  assert.deepEqual(
    await ids({ metadata: { list: "1" }, limit: 2 }),
    numbers(5).map(n => `list_${n}`),
  )
  assert.deepEqual(await ids({ metadata: { list: "1", userName: "a" } }), ["list_1", "list_3"])
  await starcite.session("list_2").append("message", { text: "hi" })
  const [newest] = await take(
    starcite.list({ order: "recent", include: "last_event", limit: 1 }),
    1,
  )
  assert.deepEqual([newest.id, newest.last_event.payload.text], ["list_2", "hi"])
})

test("appends made together are few batches, in the order of the calls", async () => {
  let requests = 0
  const counted = (...request) => (requests++, fetch(...request))
  const chat = await new Starcite(server.url, { fetch: counted }).create()
  const receipts = await Promise.all(
    numbers(2500).map(n => chat.append("message", { text: String(n) })),
  )
  assert.equal(requests, 4)
  assert.deepEqual(
    receipts.map(({ seq }) => seq),
    numbers(2500).map(n => n + 1),
  )
  assert.deepEqual(texts(await take(chat.follow(), 2500)), numbers(2500).map(String))
})

test("large events go in several requests", async () => {
  const chat = await starcite.create()
  const text = "€".repeat(1_000_000)
  await Promise.all(numbers(3).map(() => chat.append("message", { text })))
  const lengths = texts(await take(chat.follow(), 3)).map(({ length }) => length)
  assert.deepEqual(
    lengths,
    numbers(3).map(() => 1_000_000),
  )
})

test("a refused event leaves its neighbours alone", async () => {
  const chat = await starcite.create()
  const appends = ["a", "", "b", "", "c"].map(type => chat.append(type, {}))
  const results = await Promise.allSettled(appends)
  assert.deepEqual(
    results.map(({ reason }) => reason?.code),
    [undefined, "invalid_event", undefined, "invalid_event", undefined],
  )
  await chat.append("d")
  const { events } = await chat.events()
  assert.deepEqual(
    events.map(({ type }) => type),
    ["a", "b", "c", "d"],
  )
})

test("members of an event", async () => {
  const chat = await starcite.create()
  const said = { actor: "user:7", metadata: { a: 1 }, refs: { request_id: "r" }, source: "web" }
  await chat.append("message", { text: "hi" }, said)
  const { actor, metadata, refs, source } = (await chat.events()).events[0]
  assert.deepEqual({ actor, metadata: { a: metadata.a }, refs, source }, said)
  await assert.rejects(chat.append("message", {}, { expectedSeq: 0 }), {
    code: "expected_seq_conflict",
  })
  assert.equal((await chat.append("message", {}, { expectedSeq: 1, close: true })).seq, 2)
  assert.equal((await chat.get()).closed, true)
})

test("a key makes one event of several", async () => {
  const chat = await starcite.create()
  const press = approved =>
    starcite.session(chat.id).append("approval", { approved }, { key: "call_7" })
  const receipts = await Promise.all([press(true), press(true), press(true)])
  assert.deepEqual(
    receipts.map(({ seq }) => seq),
    [1, 1, 1],
  )
  await assert.rejects(press(false), { code: "idempotency_conflict" })
})

test("pages in both directions", async () => {
  const chat = await starcite.create()
  await Promise.all(
    numbers(9).map(n => chat.append(n % 3 ? "token" : "message", { text: String(n) })),
  )
  const last = await chat.events({ last: 2, types: ["message"] })
  assert.deepEqual(texts(last.events), ["3", "6"])
  assert.deepEqual(
    texts((await chat.events({ before: last.previous_cursor, types: ["message"] })).events),
    ["0"],
  )
  assert.deepEqual(
    texts((await chat.events({ join: "text", types: ["token"], cursor: 0 })).events),
    ["12", "45", "78"],
  )
})

test("followers get what is there and what comes, until the session is closed", async () => {
  const chat = await starcite.create()
  await Promise.all(["a", "b", "c"].map(text => chat.append("message", { text })))
  const following = await opened(chat.follow({ last: 2 }))
  const joined = take(chat.follow({ join: "text", cursor: 1 }), 1)
  assert.deepEqual(texts(await joined), ["bc"])
  await chat.append("message", { text: "d" }, { close: true })
  assert.deepEqual(texts(await following.all), ["b", "c", "d"])
  // It is over for those who come later, too.
  assert.deepEqual(texts(await take(chat.follow({ cursor: 3 }))), ["d"])
  assert.deepEqual(await take(chat.follow({ cursor: 4 })), [])
})

test("a follower of a deleted session, and one that is ahead of it", async () => {
  const chat = await starcite.create()
  await assert.rejects(take(chat.follow({ cursor: 7 })), error => {
    assert.deepEqual([error.code, error.details.next_cursor], ["resume_invalidated", 0])
    return /last_seq/.test(error.message)
  })
  await chat.append("message")
  const refused = assert.rejects((await opened(chat.follow())).all, { code: "session_deleted" })
  await chat.delete()
  await refused
  await assert.rejects(take(chat.follow()), { code: "session_not_found" })
})

test("signals end everything", async () => {
  const chat = await starcite.create()
  const reason = new Error("enough")
  const signal = AbortSignal.abort(reason)
  const calls = [
    chat.get({ signal }),
    chat.append("message", {}, { signal }),
    take(chat.follow({ signal })),
    starcite.create({ signal }),
  ]
  await Promise.all(calls.map(call => assert.rejects(call, reason)))
  const reader = new AbortController()
  const refused = assert.rejects(take(chat.follow({ signal: reader.signal })), reason)
  await chat.append("message")
  reader.abort(reason)
  await refused
  assert.equal((await chat.get()).last_seq, 1)
})

test("a fork begins with the events of the other session", async () => {
  const chat = await starcite.create({ title: "Chat" })
  await Promise.all(["a", "b", "c"].map(text => chat.append("message", { text })))
  const fork = await chat.fork({ seq: 2 })
  await fork.append("message", { text: "d" })
  assert.deepEqual(texts((await fork.events()).events), ["a", "b", "d"])
  assert.deepEqual(
    (await take(starcite.list({ forkedFrom: chat.id }))).map(({ id }) => id),
    [fork.id],
  )
  await chat.delete({ forks: true })
  await assert.rejects(fork.get(), { code: "session_not_found" })
})

test("changes of all sessions", async () => {
  const changes = starcite.changes()
  assert.deepEqual((await changes.next()).value, { kind: "open" })
  const chat = await starcite.create()
  await chat.append("message")
  for await (const { kind, session_id, last_seq } of changes) {
    if (session_id === chat.id && kind === "session.activity") {
      assert.equal(last_seq, 1)
      break
    }
  }
})
