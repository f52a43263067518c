// This client with the server of the last release, whose program is in DRILL_OLD_BINARY.
import assert from "node:assert/strict"
import { after, describe, test } from "node:test"
import { Starcite } from "../../starcite.js"
import { Scenario } from "../ai/random/scenario.js"
import { answerUntil, recorder } from "../answers.js"
import { serveWithTokens } from "../issuer.js"
import { repeat } from "../keyed.js"
import { serve, texts } from "../server.js"

assert(process.env.DRILL_OLD_BINARY, "Name the released server's program in DRILL_OLD_BINARY")
const released = await serve({ after }, { binary: process.env.DRILL_OLD_BINARY })
await released.ready()

/** A server of 0.4.0 responds as if an upload had no `producer_seq`. */
function fetchAsOlderServer(url, init) {
  const target = new URL(url)
  target.searchParams.delete("producer_seq")
  return fetch(target.href, init)
}

describe("a server of the last release", { timeout: 120_000 }, () => {
  test("gets uploads by default", async () => {
    const { fetch, count } = recorder()
    await answerUntil(await new Starcite(released.url, { fetch }).create(), () => count("upload"))
    assert(0 < count("probe"))
  })

  test("keeps the chats of useChat", async () => {
    await Promise.all([1, 2, 3].map(seed => new Scenario(released.url, seed).run()))
  })
})

describe(
  "a server that ignores an upload's `producer_seq`",
  { concurrency: true, timeout: 120_000 },
  () => {
    test("gets batches by default", async () => {
      const { fetch, count } = recorder(fetchAsOlderServer)
      await answerUntil(
        await new Starcite(released.url, { fetch }).create(),
        () => count("probe") === 2,
      )
      assert.equal(count("upload") + count("whole"), 0)
    })

    test("gets a producer for each upload with `streamUploads`", async () => {
      const { fetch, count } = recorder(fetchAsOlderServer)
      const chat = await new Starcite(released.url, {
        fetch,
        streamUploads: true,
        silenceMs: 3000,
      }).create()
      await answerUntil(chat, () => 3 <= count("upload"), { isOneMessage: false })
      assert.equal(count("batch") + count("probe"), 0)
    })

    test("can take over a URL where uploads have worked", async () => {
      let send = fetch
      const sent = recorder((url, init) => send(url, init))
      const starcite = new Starcite(released.url, { fetch: sent.fetch })
      await answerUntil(await starcite.create(), () => sent.count("upload"))
      send = fetchAsOlderServer
      const chat = await starcite.create()
      await chat.run(
        async run => (
          await run.append("token", { text: "a" }),
          run.pipe(ReadableStream.from(["b", "c"]))
        ),
      )
      assert.deepEqual(texts((await chat.events({ types: ["token"], join: "text" })).events), [
        "abc",
      ])
    })
  },
)

test("a key of the last release's client stores nothing again", { timeout: 120_000 }, async t => {
  const source = await (await fetch(`${released.url}/starcite.js`)).text()
  const older = await import(`data:text/javascript,${encodeURIComponent(source)}`)
  const { server, sign } = await serveWithTokens(t)
  for (const [url, token] of [[released.url], [server.url, sign(3600)]]) {
    await repeat(new older.Starcite(url, { token }), new Starcite(url, { token }))
  }
})
