// Lost answers, broken connections and killed servers: every event is there once, and every reader sees it once.
import assert from "node:assert/strict"
import { after, describe, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { Starcite } from "../starcite.js"
import { network, numbers, opened, serve, take, texts } from "./server.js"

const server = await serve({ after })
await server.ready()
const direct = new Starcite(server.url)

describe("faults", { concurrency: true }, () => {
  test("what is sent again after a lost answer is carried out once", async context => {
    const net = await network(context, server.port)
    const starcite = new Starcite(net.url)
    const losing = async (count, call) => {
      net.lost = count
      const result = await call()
      assert.equal(net.lost, 0)
      return result
    }
    const chat = await losing(2, () => starcite.create({ id: "ses_lost" }))
    await assert.rejects(
      losing(0, () => starcite.create({ id: "ses_lost" })),
      { code: "session_exists" },
    )
    assert.equal((await losing(1, () => chat.append("message", { text: "a" }))).seq, 1)
    // By now it is surely another's.
    await assert.rejects(
      losing(1, () => starcite.create({ id: "ses_lost" })),
      { code: "session_exists" },
    )
    await losing(1, () => Promise.all(["b", "c"].map(text => chat.append("message", { text }))))
    assert.equal(
      (await losing(2, () => chat.append("message", { text: "d" }, { key: "d" }))).seq,
      4,
    )
    assert.equal(
      (await losing(1, () => chat.append("message", { text: "e" }, { expectedSeq: 4 }))).seq,
      5,
    )
    assert.equal(
      (await losing(1, () => chat.append("message", { text: "f" }, { expectedSeq: 5, key: "f" })))
        .seq,
      6,
    )

    // Another client has appended to the session.
    net.lost = 1
    await Promise.all([
      assert.rejects(chat.append("message", { text: "x" }, { expectedSeq: 0 }), {
        code: "expected_seq_conflict",
        isUnknown: false,
      }),
      direct.session(chat.id).append("message", { text: "g" }),
    ])
    const run = await losing(1, () => chat.begin())
    await losing(1, () => run.append("message", { text: "h" }))
    await losing(1, () => run.end())
    const fork = await losing(1, () => chat.fork())
    assert.equal((await fork.get()).last_seq, (await chat.get()).last_seq)
    await losing(1, () => chat.append("message", { text: "i" }, { close: true }))
    assert.deepEqual(
      texts((await chat.events({ types: ["message"] })).events).join(""),
      "abcdefghi",
    )
    await losing(1, () => chat.delete())
  })

  test("two handles of one session append side by side while answers are lost", async context => {
    const net = await network(context, server.port)
    const chat = await new Starcite(net.url).create()
    const other = new Starcite(net.url).session(chat.id)
    const appends = []
    for (const n of numbers(200)) {
      if (n % 20 === 0) net.lost++
      appends.push((n % 2 ? chat : other).append("message", { text: n }))
      if (n % 5 === 0) await pause(2)
    }
    await Promise.all(appends)
    const stored = texts(await take(chat.follow(), 200))
    for (const odd of [0, 1]) {
      assert.deepEqual(
        stored.filter(n => n % 2 === odd),
        numbers(200).filter(n => n % 2 === odd),
      )
    }
    assert.equal((await chat.get()).last_seq, 200)
  })

  test("followers go on behind the last event, whatever they are shown", async context => {
    const net = await network(context, server.port)
    const reader = new Starcite(net.url, { silenceMs: 1000 })
    const chat = await direct.create()
    for (const n of numbers(10)) await chat.append("message", { text: `${n},` })

    const followed = reader.session(chat.id)
    const lastThree = followed.follow({ last: 3, types: ["message"] })
    const first = (await lastThree.next()).value
    const some = take(lastThree, 42).then(rest => [first, ...rest])
    const joined = async () => {
      let text = ""
      for await (const { payload } of followed.follow({ join: "text", types: ["message"] })) {
        text += payload.text
        if (text.endsWith("49,")) return text
      }
    }
    const whole = joined()
    let hasCursor = false
    const spy = (url, init) => ((hasCursor ||= url.includes("cursor=10")), fetch(url, init))
    const newcomer = new Starcite(net.url, { silenceMs: 1000, fetch: spy }).session(chat.id)
    const fresh = take(newcomer.follow({ last: 0, types: ["message"] }), 40)
    // No event has come yet to the one that waits for new ones. The silence ends its connection.
    while (!hasCursor) await pause(5)
    for (const n of numbers(40)) {
      await chat.append(n % 2 ? "other" : "message", { text: n % 2 ? "-" : `${10 + n / 2},` })
      if (n % 7 === 0) net.cut()
    }
    net.isStalled = true
    for (const n of numbers(20)) await chat.append("message", { text: `${30 + n},` })
    await pause(100)
    net.isStalled = false
    const expected = numbers(50).map(n => `${n},`)
    assert.deepEqual(texts(await some), expected.slice(7))
    assert.deepEqual(texts(await fresh), expected.slice(10))
    assert.equal(await whole, expected.join(""))
  })

  test("a request that is not answered fails after a while", async context => {
    const net = await network(context, server.port)
    net.isStalled = true
    const starcite = new Starcite(net.url, { retryMs: 500, silenceMs: 100 })
    const chat = starcite.session("ses_silent")
    const calls = [chat.get(), chat.append("message"), take(chat.follow())]
    await Promise.all(
      calls.map(call => assert.rejects(call, { code: "no_answer", isUnknown: true, status: 0 })),
    )
  })

  test("refusals that pass are tried again, with pauses and for a while", async () => {
    /** A server that gives these answers, the last one again and again. */
    const refusing = (...answers) => {
      const times = []
      const fetch = async () => {
        const [status, body, headers] =
          answers[Math.min(times.push(Date.now()), answers.length) - 1]
        return new Response(body, { status, headers })
      }
      return { times, session: new Starcite("http://test", { fetch, retryMs: 1500 }).session("s") }
    }
    const refusal = code => JSON.stringify({ error: code, message: "Not now" })

    const busy = refusing(
      [429, refusal("rate_limited"), { "retry-after": "1" }],
      [200, '{"id":"s"}'],
    )
    assert.equal((await busy.session.get()).id, "s")
    assert(1000 <= busy.times[1] - busy.times[0])

    const check = async (call, answer, expected) => {
      const { times, session } = refusing(answer)
      const began = Date.now()
      await assert.rejects(call(session), expected)
      // A stalled machine uses the time up in fewer tries.
      assert(2 < times.length || 1000 <= Date.now() - began, `only ${times.length} tries`)
      assert(times.length < 10, `${times.length} tries`)
    }
    const get = session => session.get()
    await Promise.all([
      check(get, [500, refusal("internal_error")], {
        code: "internal_error",
        status: 500,
        isUnknown: true,
      }),
      check(get, [503, refusal("cluster_divided")], { code: "cluster_divided", isUnknown: false }),
      check(get, [502, "<html>"], { code: "no_answer", status: 502, isUnknown: true }),
      // Streams are refused in this way, so that browsers come back.
      check(
        session => take(session.follow()),
        [200, ": raft_unavailable: No leader\nretry: 1000\n\n"],
        {
          code: "raft_unavailable",
          message: "No leader",
        },
      ),
    ])
    const { times, session } = refusing([400, refusal("invalid_cursor")])
    await assert.rejects(session.events(), { code: "invalid_cursor" })
    assert.equal(times.length, 1)
  })

  test("clients return at different times after a node has ended their streams of changes", async () => {
    /** When each of 20 clients opens its second stream, in ascending order. */
    const returns = async body => {
      const began = Date.now()
      const fetch = async () => new Response(body)
      const times = []
      const reopen = async () => {
        await take(new Starcite("http://test", { fetch }).changes(), 2)
        times.push(Date.now() - began)
      }
      await Promise.all(numbers(20).map(reopen))
      return times
    }
    const [ended, expired] = await Promise.all([
      returns("retry: 1000\n\n"),
      returns("retry: 1000\n\nevent: token_expired\ndata: {}\n\n"),
    ])
    assert(1000 < ended.at(-1), `${ended}`)
    assert(expired.at(-1) <= ended.at(-5), `an expired token delays nobody: ${expired}`)
  })

  test("a server that is killed, and one that is restarted, while it is written to and read from", async context => {
    const fragile = await serve(context)
    await fragile.ready()
    const starcite = new Starcite(fragile.url, { retryMs: 120_000 })
    const chat = await starcite.create()
    const tokens = numbers(300).map(n => `${n} `)
    // Overlapping restarts would start two servers.
    let restarts = Promise.resolve()
    const restart = signal => {
      restarts = restarts.then(() => fragile.kill(signal)).then(fragile.start)
    }
    const source = async function* (answer) {
      for (const [n, token] of tokens.entries()) {
        // A reader that had to retry its first request could come after the end of the run.
        if (n === 1) await answer
        // In the middle of requests, and with more parts to come.
        if (n === 100) restart("SIGKILL")
        if (n === 200) restart("SIGTERM")
        await pause(2)
        yield token
      }
    }
    const changes = starcite.changes()
    assert.equal((await changes.next()).value.kind, "open")
    const reading = take(chat.follow({ types: ["token"] }), 300)
    const running = chat.run(async run => {
      const answer = opened(chat.answer())
      const whole = await run.pipe(source(answer))
      await run.append("message", { text: whole })
      return [whole, answer]
    })
    const appends = []
    for (const n of numbers(60)) {
      appends.push(chat.append("note", { text: n }))
      await pause(10)
    }
    await Promise.all(appends)
    const [whole, answer] = await running
    await restarts
    assert.equal(whole, tokens.join(""))
    assert.deepEqual(texts(await reading), tokens)
    assert.deepEqual(
      await (
        await answer
      ).all,
      [...tokens, whole].map(text => ({ text })),
    )
    const { events } = await chat.events({ types: ["note"], limit: 1000 })
    assert.deepEqual(texts(events), numbers(60))
    for await (const { kind } of changes) if (kind === "open") break
  })
})
