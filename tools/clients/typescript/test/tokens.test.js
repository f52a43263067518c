import assert from "node:assert/strict"
import { after, describe, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { respond } from "../src/ai/route.js"
import { Starcite } from "../starcite.js"
import { serveWithTokens } from "./issuer.js"
import { numbers, take, texts } from "./server.js"

const { server, sign } = await serveWithTokens({ after })
const backend = new Starcite(server.url, { token: sign(3600) })

describe("tokens", { concurrency: true }, () => {
  test("a user's token reaches its session alone", async () => {
    const chat = await backend.create()
    const { token } = await backend.issueToken({
      principal: { tenant_id: "acme", id: "u1", type: "user" },
      scopes: ["session:read", "session:append"],
      sessionIds: [chat.id],
      ttlSeconds: 600,
    })
    const user = new Starcite(server.url, { token })
    await user.session(chat.id).append("message", { text: "hi" })
    assert.equal((await chat.events()).events[0].actor, "user:u1")
    await assert.rejects(user.session((await backend.create()).id).get(), {
      code: "forbidden_session",
      status: 403,
    })
  })

  test("a key makes one event of several, in a run too", async () => {
    const chat = await backend.create()
    const press = approved =>
      backend.session(chat.id).append("approval", { approved }, { key: "call_7" })
    assert.deepEqual(
      (await Promise.all([press(true), press(true)])).map(({ seq }) => seq),
      [1, 1],
    )
    await assert.rejects(press(false), { code: "idempotency_conflict" })
    await chat.run(async run => {
      const [a, b] = await Promise.all(
        [1, 2].map(() => run.append("message", {}, { key: "answer" })),
      )
      assert.equal(a.seq, b.seq)
    })
  })

  test("tokens that expire are renewed in the middle of everything", async () => {
    let asked = 0
    const began = Date.now()
    const starcite = new Starcite(server.url, { token: async () => (asked++, sign(4)) })
    const chat = await starcite.create()
    const reading = take(chat.follow({ types: ["token"] }), 60)
    const words = async function* () {
      for (const n of numbers(60)) {
        await pause(80)
        yield `${n} `
      }
    }
    await chat.run(run => run.pipe(words()))
    assert.deepEqual(
      texts(await reading),
      numbers(60).map(n => `${n} `),
    )
    assert(2 <= asked && asked <= (Date.now() - began) / 400, `asked ${asked} times`)
  })

  test("one new token is for all who wait for it", async () => {
    const given = []
    const starcite = new Starcite(server.url, {
      token: () => (given.push(sign(given.length === 0 ? 1 : 60)), given.at(-1)),
    })
    const chat = await starcite.create()
    await pause(2100)
    await Promise.all(numbers(20).map(() => chat.get()))
    assert.equal(given.length, 2)
  })

  const ERROR_PAGES = [
    "<html>\r\n<title>502</title>\r\n</html>\r\n",
    "Bad Gateway",
    '{"error":"down"}',
    "\u9519\u8bef",
  ]

  test("a stream outlives error pages in place of its next token", async () => {
    const chat = await backend.create()
    const given = [sign(2), ...ERROR_PAGES, `${sign(3600)}\n`]
    const token = async () => {
      if (given.length === 1) await chat.append("message", { text: "hi" })
      return given.shift()
    }
    assert.deepEqual(
      texts(await take(new Starcite(server.url, { token }).session(chat.id).follow(), 1)),
      ["hi"],
    )
  })

  test("a lasting failure to get a token is reported, and the next call asks again", async () => {
    const { id } = await backend.create()
    for (const result of [...ERROR_PAGES, { token: "t" }]) {
      let token = result
      const chat = new Starcite(server.url, { retryMs: 100, token: () => token }).session(id)
      await assert.rejects(take(chat.follow()), {
        code: "no_token",
        isUnknown: false,
        message: /error page/,
      })
      token = sign(3600)
      assert.equal((await chat.get()).id, id)
    }
    let calls = 0
    const hanging = new Starcite(server.url, {
      retryMs: 0,
      silenceMs: 10,
      token: () => new Promise(() => calls++),
    })
    for (const count of [1, 2]) {
      await assert.rejects(hanging.session(id).get(), { code: "no_token", message: /not returned/ })
      assert.equal(calls, count)
    }
  })

  test("a route does not repeat the retries of its token's client, and keeps the cause from the page", async () => {
    let calls = 0
    const fetch = async () => assert.fail(`private address, call ${++calls}`)
    const issuing = new Starcite(server.url, { retryMs: 0, fetch })
    const user = new Starcite(server.url, {
      token: async () => (await issuing.issueToken({})).token,
    })
    const body = JSON.stringify({
      id: "a",
      messages: [{ id: "m", role: "user", parts: [{ type: "text", text: "hi" }] }],
    })
    const errors = []
    const request = new Request(server.url, { method: "POST", body })
    const response = await respond(user, request, assert.fail, {
      onError: error => errors.push(error.message),
    })
    assert.equal(response.status, 502)
    assert.match(await response.text(), /"no_token".*"The chat is unavailable/)
    assert.match(errors.join(), /private address, call 1$/)
    assert.equal(calls, 1)
  })

  test("a fixed token or a URL that no request can carry is not retried", async () => {
    const create = (url, token) => new Starcite(url, { token, retryMs: Infinity }).create()
    await assert.rejects(create(server.url, "two\nlines"), {
      code: "no_token",
      message: /"\\n" at index 3/,
    })
    for (const url of ["", `localhost:${server.port}`, `${server.url}x`]) {
      await assert.rejects(create(url), { code: "invalid_url", isUnknown: false })
    }
  })

  test("a token that is not renewed, or not to be had", async () => {
    const chat = await backend.create()
    const old = new Starcite(server.url, { token: sign(1) }).session(chat.id)
    await assert.rejects(take(old.follow()), { code: "unauthorized", status: 401 })
    const refused = new Starcite(server.url, { token: () => "wrong" })
    await assert.rejects(refused.session(chat.id).get(), { code: "unauthorized" })
    const failure = new Error("signed out")
    const nobody = new Starcite(server.url, {
      retryMs: 100,
      token: () => {
        throw failure
      },
    })
    await assert.rejects(nobody.session(chat.id).get(), { code: "no_token", cause: failure })

    // An app whose own server was away for a moment.
    let tries = 0
    const token = async () => {
      if (tries++ === 0) throw failure
      return sign(60)
    }
    assert.equal((await new Starcite(server.url, { token }).session(chat.id).get()).id, chat.id)
  })
})
