// This client with the server of version 0.4.0, whose program is in DRILL_OLD_BINARY.
import assert from "node:assert/strict"
import { after, describe, test } from "node:test"
import { Starcite } from "../../starcite.js"
import { answerUntil, recorder } from "../answers.js"
import { serve, texts } from "../server.js"

assert(process.env.DRILL_OLD_BINARY, "Name the released server's program in DRILL_OLD_BINARY")
const released = await serve({ after }, { binary: process.env.DRILL_OLD_BINARY })
await released.ready()

describe("a server of 0.4.0", { concurrency: true, timeout: 120_000 }, () => {
  test("gets batches by default", async () => {
    const { fetch, count } = recorder()
    await answerUntil(await new Starcite(released.url, { fetch }).create(), () => count("probe") === 2)
    assert.equal(count("upload") + count("whole"), 0)
  })

  test("gets a producer for each upload with `streamUploads`", async () => {
    const { fetch, count } = recorder()
    const chat = await new Starcite(released.url, { fetch, streamUploads: true, silenceMs: 3000 }).create()
    await answerUntil(chat, () => 3 <= count("upload"), { isOneMessage: false })
    assert.equal(count("batch") + count("probe"), 0)
  })

  test("can take over a URL where uploads have worked", async context => {
    const current = await serve(context)
    await current.ready()
    let target = current
    const sent = recorder((url, init) => fetch(url.replace(current.url, target.url), init))
    const starcite = new Starcite(current.url, { fetch: sent.fetch })
    await answerUntil(await starcite.create(), () => sent.count("upload"))
    target = released
    const chat = await starcite.create()
    await chat.run(async run => (await run.append("token", { text: "a" }), run.pipe(ReadableStream.from(["b", "c"]))))
    assert.deepEqual(texts((await chat.events({ types: ["token"], join: "text" })).events), ["abc"])
  })
})
