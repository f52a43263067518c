// This client with the server of the last release, whose program is in DRILL_OLD_BINARY.
import assert from "node:assert/strict"
import { after, describe, test } from "node:test"
import { Starcite } from "../../starcite.js"
import { Scenario } from "../ai/random/scenario.js"
import { answerUntil, recorder } from "../answers.js"
import { serveWithTokens } from "../issuer.js"
import { repeat } from "../keyed.js"
import { serve } from "../server.js"

assert(process.env.DRILL_OLD_BINARY, "Name the released server's program in DRILL_OLD_BINARY")
const released = await serve({ after }, { binary: process.env.DRILL_OLD_BINARY })
await released.ready()

/** A cluster of 0.7.0 responds so until it has recorded its protocol. */
async function fetchWithoutStreamedMs(url, init) {
  const response = await fetch(url, init)
  if (!url.includes("/append")) return response
  return Response.json({ ...(await response.json()), streamed_ms: undefined }, response)
}

describe("a server of the last release", { timeout: 600_000 }, () => {
  test("gets uploads by default", async () => {
    const { fetch, count } = recorder()
    await answerUntil(await new Starcite(released.url, { fetch }).create(), () => count("upload"))
    assert(0 < count("probe"))
  })

  test("gets batches if it does not report `streamed_ms`", async () => {
    const { fetch, count } = recorder(fetchWithoutStreamedMs)
    const chat = await new Starcite(released.url, { fetch }).create()
    await answerUntil(chat, () => count("probe") === 2)
    assert.equal(count("upload") + count("whole"), 0)
  })

  test("keeps the chats of useChat", async () => {
    await Promise.all([1, 2, 3].map(seed => new Scenario(released.url, seed).run()))
  })
})

test("a key of the last release's client stores nothing again", { timeout: 600_000 }, async t => {
  const source = await (await fetch(`${released.url}/starcite.js`)).text()
  const older = await import(`data:text/javascript,${encodeURIComponent(source)}`)
  const { server, sign } = await serveWithTokens(t)
  for (const [url, token] of [[released.url], [server.url, sign(3600)]]) {
    await repeat(new older.Starcite(url, { token }), new Starcite(url, { token }))
  }
})
