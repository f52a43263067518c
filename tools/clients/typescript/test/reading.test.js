// Reads that take several requests, lists, and the lives of an id.
import assert from "node:assert/strict"
import { after, test } from "node:test"
import { Starcite } from "../starcite.js"
import { network, numbers, serve, take, texts } from "./server.js"

const server = await serve({ after })
await server.ready()
const starcite = new Starcite(server.url)

const write = (chat, type, parts) => Promise.all(parts.map(text => chat.append(type, { text })))
const words = count => numbers(count).map(n => String(n % 10))

// The second answer is longer than what one request looks at, and the next edge cuts the first.
const turns = ["one?", words(9000).join(""), "two?", words(12_000).join("")]
const long = await starcite.create()
for (const [n, text] of turns.entries()) {
  await (n % 2 ? write(long, "token", [...text]) : write(long, "message", [text]))
}

test("the last events are found however far back", async () => {
  const all = await long.events({ last: 50, types: ["message"] })
  assert.deepEqual(
    [texts(all.events), all.previous_cursor, all.next_cursor],
    [["one?", "two?"], null, null],
  )
  const first = await long.events({ last: 2, limit: 1, types: ["message"] })
  assert.deepEqual([texts(first.events), first.next_cursor], [["one?"], 1])
  assert.deepEqual(
    (await long.events({ last: 1500 })).events.map(({ seq }) => seq),
    numbers(1500).map(n => 19_503 + n),
  )
  await assert.rejects(long.events({ last: 0 }), { code: "invalid_parameter" })
})

test("joined events are whole across requests", async () => {
  const { events, previous_cursor } = await long.events({ last: 1, join: "text" })
  assert.deepEqual(
    [texts(events), events[0].first_seq, previous_cursor],
    [turns.slice(3), 9003, 9003],
  )
  assert.deepEqual(
    texts((await long.events({ before: 9003, join: "text" })).events),
    turns.slice(0, 3),
  )
  assert.deepEqual(texts(await take(long.follow({ last: 3, join: "text" }), 3)), turns.slice(1))
})

test("neighbours at the edge of a page stay apart if they differ, or if they fill it", async () => {
  const chat = await starcite.create()
  await write(chat, "message", ["question"])
  await write(chat, "token", words(10_000))
  assert.deepEqual(texts((await chat.events({ last: 2, join: "text" })).events), [
    "question",
    words(10_000).join(""),
  ])
  await write(
    chat,
    "token",
    ["a", "b"].map(letter => letter.repeat(4_500_000)),
  )
  const { events } = await chat.events({ last: 2, join: "text" })
  assert.deepEqual(
    texts(events).map(text => [text[0], text.length]),
    [
      ["a", 4_500_000],
      ["b", 4_500_000],
    ],
  )
})

test("half a surrogate pair is kept and joined", async () => {
  const chat = await starcite.create()
  const [halves, types] = [["\ud83d", "\ude00"], ["token"]]
  assert.equal(await chat.run(run => run.pipe(halves)), "😀")
  assert.deepEqual(texts((await chat.events({ types })).events), halves)
  assert.deepEqual(texts(await take(chat.follow({ types }), 2)), halves)
  assert.deepEqual(texts((await chat.events({ types, join: "text" })).events), ["😀"])
})

test("joins ignore the named members", async () => {
  const chat = await starcite.create()
  await chat.run(run =>
    run.pipe(["a", "b"].map(text => ({ text, mine: text, also: { this: text } }))),
  )
  const shown = { types: ["token"], join: "text", joinIgnore: ["mine", "also.this"] }
  assert.deepEqual(texts((await chat.events({ ...shown, joinIgnore: [] })).events), ["a", "b"])
  assert.deepEqual(texts((await chat.events(shown)).events), ["ab"])
  assert.deepEqual(texts(await take(chat.follow(shown), 1)), ["ab"])
  assert.deepEqual(
    (await take(chat.answer({ ...shown, since: 0 }))).map(({ text }) => text),
    ["ab"],
  )
})

test("readers exclude types, and join across what they hide", async () => {
  const chat = await starcite.create()
  const events = [..."a1b2c3"].map((text, n) => ({
    type: n % 2 ? "task.0.token" : "token",
    payload: { text },
  }))
  await chat.appendBatch(events)
  const apart = { excludeTypes: ["task.*"], join: "text" }
  const joined = { ...apart, joinAcross: true }
  for (const [shown, expected] of [
    [{ excludeTypes: [] }, [..."a1b2c3"]],
    [{ types: ["t*"], excludeTypes: ["token"] }, [..."123"]],
    [{ ...apart, joinAcross: false }, [..."abc"]],
    [joined, ["abc"]],
  ]) {
    for (const place of [{}, { last: 6 }]) {
      assert.deepEqual(texts((await chat.events({ ...shown, ...place })).events), expected)
      const followed = await take(chat.follow({ ...shown, ...place }), expected.length)
      assert.deepEqual(texts(followed), expected)
    }
  }
  assert.deepEqual(texts((await chat.events({ ...joined, cursor: 2 })).events), ["bc"])
})

test("a join across hidden events is whole if a page ends among them", async () => {
  const chat = await starcite.create()
  const types = ["token", "hidden", "token", "hidden", "hidden", "token"]
  await chat.appendBatch(types.map((type, n) => ({ type, payload: { text: `${n + 1}` } })))
  // The first page ends like one whose scan has reached its bound at seq 4.
  async function endingEarly(url, init) {
    if (!url.includes("last=")) return fetch(url, init)
    const response = await fetch(url.replace(/last=\d+/, "cursor=3"), init)
    return Response.json({ ...(await response.json()), previous_cursor: 4 }, response)
  }
  const reader = new Starcite(server.url, { fetch: endingEarly }).session(chat.id)
  const page = await reader.events({ last: 1, types: ["token"], join: "text", joinAcross: true })
  assert.deepEqual([texts(page.events), page.events[0].first_seq], [["136"], 1])
})

test("an answer ends with its run, whatever the reader excludes", async () => {
  const chat = await starcite.create()
  const run = await chat.begin()
  for (const type of ["token", "task.0.token", "run.note"]) await run.append(type, { text: type })
  const answer = chat.answer({ excludeTypes: ["task.*", "run.*"] })
  assert.deepEqual((await answer.next()).value, { text: "token" })
  await run.end()
  assert.deepEqual(await take(answer), [])
})

test("a filter that cannot be used is an error", async () => {
  const values = [undefined, null, [], ["7"], {}, NaN, () => "7"]
  const filters = [
    ...values.flatMap(value => [{ metadata: { user: value } }, { forkedFrom: value }]),
    ...[undefined, null, [], "", 7, new Map([["user", "7"]]), { "user[]": "7" }].map(metadata => ({
      metadata,
    })),
    { user: "7" },
    { forked_from: "s" },
  ]
  for (const wanted of filters) {
    await assert.rejects(take(starcite.list(wanted)), {
      name: "StarciteError",
      message: /^The filter `/,
    })
  }
  const chat = await starcite.create({ metadata: { user: "7" } })
  assert.deepEqual(
    (await take(starcite.list({ metadata: { user: 7 } }))).map(({ id }) => id),
    [chat.id],
  )
})

/** Another client deletes the session and creates it again. */
async function replace({ id }) {
  await starcite.session(id).delete()
  await write(await starcite.create({ id }), "message", ["new", "new", "new"])
}

const invalidated = error => error.code === "resume_invalidated" && error.details.next_cursor === 0

/** A session with two events. `before` gets each URL before the server does. */
const begin = async (before = () => {}, url = server.url) => {
  const chat = await new Starcite(url, {
    fetch: async (to, init) => (await before(to), fetch(to, init)),
  }).create()
  await write(chat, "message", ["old", "old"])
  return chat
}

test("a stored cursor of another life is refused", async () => {
  const chat = await begin()
  const { created_at: createdAt } = await chat.events()
  assert.equal(createdAt, (await chat.get()).created_at)
  assert.deepEqual(texts((await chat.events({ cursor: 1, createdAt })).events), ["old"])
  await replace(chat)
  await assert.rejects(chat.events({ cursor: 2, createdAt }), invalidated)
  await assert.rejects(take(chat.follow({ cursor: 2, createdAt }), 1), invalidated)
  await assert.rejects(take(chat.answer({ since: 2, createdAt })), invalidated)
  await chat.close()
  await assert.rejects(take(chat.follow({ cursor: 3, createdAt })), invalidated)
})

test("a time that has passed through a Date names its life", async () => {
  const chat = await begin()
  const createdAt = new Date((await chat.get()).created_at).toISOString()
  assert.deepEqual(texts(await take(chat.follow({ cursor: 1, createdAt }), 1)), ["old"])
  await chat.close()
  assert.deepEqual(await take(chat.answer({ since: 2, createdAt })), [])
})

test("a follower does not resume in another life", async context => {
  const net = await network(context, server.port)
  const chat = await begin(undefined, net.url)
  const events = chat.follow()
  assert.deepEqual([(await events.next()).value.seq, (await events.next()).value.seq], [1, 2])
  net.cut()
  await replace(chat)
  await assert.rejects(events.next(), invalidated)
})

test("the pages of one read are of one life", async () => {
  const chat = await begin(url => url.includes("before=") && replace(chat))
  await write(chat, "message", words(1000))
  await assert.rejects(chat.events({ last: 1002 }), invalidated)
})

test("a handle outlives its session", async () => {
  const chat = await begin()
  await Promise.all([chat.events(), take(chat.follow(), 2)])
  await chat.delete()
  await starcite.create({ id: chat.id })
  await write(chat, "message", ["new", "new"])
  assert.deepEqual(texts((await chat.events({ cursor: 1 })).events), ["new"])
  assert.deepEqual(texts(await take(chat.follow({ cursor: 1 }), 1)), ["new"])
})

test("a read fails if a proxy removes the header that names the session's life", async () => {
  const { id } = await begin()
  async function removing(url, init) {
    const { body, status } = await fetch(url, init)
    return new Response(body, { status })
  }
  const chat = new Starcite(server.url, { fetch: removing }).session(id)
  const expected = { code: "no_answer", message: /starcite-created-at/ }
  await assert.rejects(chat.events(), expected)
  await assert.rejects(take(chat.follow(), 1), expected)
})

test("a fetch without response.body does plain requests, and following says what is missing", async () => {
  // As in React Native, it resolves at the end of the response.
  const plain = async (url, init) => {
    const response = await fetch(url, init)
    const [text, { ok, status, headers }] = [await response.text(), response]
    return { ok, status, headers, text: async () => text }
  }
  const connect = () => new Starcite(server.url, { fetch: plain })
  const chat = await connect().create()
  assert.equal((await chat.append("message", { text: "hi" })).seq, 1)
  assert.equal(await chat.run(run => run.pipe(["a"])), "a")
  assert.deepEqual(texts((await chat.events({ types: ["message"] })).events), ["hi"])
  await assert.rejects(chat.update({}), { code: "invalid_session" })
  // The last two are the first request of their client.
  for (const stream of [chat.follow(), connect().session(chat.id).follow(), connect().changes()]) {
    await assert.rejects(take(stream), { code: "no_streaming", message: /`body`/ })
  }
})
