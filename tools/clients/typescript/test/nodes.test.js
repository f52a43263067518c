// A list of URLs: the client leaves a node that has failed, and only such a node.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { join } from "node:path"
import { after, describe, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { Starcite } from "../starcite.js"
import { cluster, folder, freePort, network, numbers, serve, take, texts } from "./server.js"

const server = await serve({ after })
await server.ready()

// A busy machine can exceed the default of `silenceMs`, and the option would turn the probes off.
const { setTimeout } = globalThis
globalThis.setTimeout = (callback, ms, ...rest) =>
  setTimeout(callback, 15_000 <= ms && ms < 30_000 ? 120_000 : ms, ...rest)

/** A client that records its requests. `send` replaces the runtime's `fetch`. */
function recorded(urls, { send = fetch, ...options } = {}) {
  const requests = []
  const spy = (url, init) => (
    requests.push({ url, sentAt: performance.now(), ...init }),
    send(url, init)
  )
  return {
    starcite: new Starcite(urls, { ...options, fetch: spy }),
    sent: part => requests.filter(({ url }) => url.includes(part)),
    endedBy: reason => requests.filter(({ signal }) => reason.test(signal.reason)),
  }
}

async function until(holds) {
  for (const end = Date.now() + 60_000; !(await holds()); await pause(20)) {
    assert(Date.now() < end, `never: ${holds}`)
  }
}

describe("nodes", { concurrency: true }, () => {
  test("answers continue without a silent leader, whose late requests double nothing", async context => {
    const { nodes, leader } = await cluster(context)
    const first = await leader()
    const urls = [first, ...nodes.filter(node => node !== first)].map(({ url }) => url)
    let isOver = false
    const model = async function* () {
      for (let n = 0; !isOver; n++) yield await pause(20, `${n} `)
    }
    context.after(() => (isOver = true))
    const answers = await Promise.all(
      [true, false].map(async streamUploads => {
        const [writer, reader] = [recorded(urls, { streamUploads }), recorded(urls)]
        const chat = await writer.starcite.create()
        const tokens = []
        const read = async () => {
          for await (const { type, payload } of reader.starcite
            .session(chat.id)
            .follow({ signal: context.signal })) {
            if (type === "token") tokens.push(payload.text)
            if (type === "run.ended") return
          }
        }
        return {
          writer,
          reader,
          tokens,
          reading: read(),
          writing: chat.run(run => run.pipe(model())),
        }
      }),
    )
    const flow = () =>
      Promise.all(
        answers.map(({ tokens, tokens: { length } }) => until(() => length + 30 < tokens.length)),
      )
    await flow()
    first.process.kill("SIGSTOP")
    await flow()
    first.process.kill("SIGCONT")
    await first.ready()
    await flow()
    isOver = true
    for (const { writer, reader, tokens, reading, writing } of answers) {
      await reading
      assert.equal(tokens.join(""), await writing)
      for (const client of [writer, reader]) {
        assert.deepEqual(client.endedBy(/Nothing has come/), [])
      }
    }
  })

  test("a refused connection, a 503 and a lost response move on, but a refusal of the request does not", async context => {
    const [busy, lossy] = [await network(context, server.port), await network(context, server.port)]
    const urls = [`http://127.0.0.1:${await freePort()}`, busy.url, lossy.url, `${server.url}/`]
    const send = async (url, init) =>
      url.startsWith(busy.url) ? new Response("", { status: 503 }) : fetch(url, init)
    // Without probes, a slow response cannot move the client.
    const { starcite, sent } = recorded(urls, { send, silenceMs: 120_000 })
    const chat = starcite.session((await new Starcite(server.url).create()).id)
    lossy.lost = 1
    assert.equal((await chat.append("message")).seq, 1)
    await assert.rejects(starcite.session("missing").get(), { code: "session_not_found" })
    assert.equal((await chat.get()).last_seq, 1)
    assert.deepEqual(
      urls.map(url => sent(new URL("/v1", url).href).length),
      [1, 1, 1, 3],
    )
  })

  test("a reader probes while a model thinks, stays with its node, and stops probing after the answer", async context => {
    const { starcite, sent } = recorded([server.url, `http://127.0.0.1:${await freePort()}`])
    const chat = await new Starcite(server.url).create()
    const run = await chat.begin()
    context.after(() => run.end())
    const events = starcite.session(chat.id).follow({ signal: context.signal })
    await events.next()
    const ended = events.next()
    await until(() => 2 <= sent("/health/live").length)
    await run.end()
    assert.equal((await ended).value.type, "run.ended")
    const idleAt = performance.now()
    const idle = take(events, 1)
    await pause(2500)
    // An idle stream gets a probe only after seven seconds, which a busy machine can reach.
    const isEarly = ({ sentAt }) => idleAt < sentAt && sentAt < idleAt + 7000
    assert.deepEqual(sent(`${server.url}/health/live`).filter(isEarly), [])
    await chat.append("message", { text: "a" })
    assert.deepEqual(texts(await idle), ["a"])
    assert.equal(sent("/tail").length, 1)
  })

  test("a slow network ends no request, and gets few probes", async context => {
    const send = async (url, init) =>
      url.includes("/health") ? pause(2000, new Response()) : pause(5500, await fetch(url, init))
    const { starcite, sent } = recorded([server.url, (await network(context, server.port)).url], {
      send,
    })
    await starcite.create()
    assert.equal(sent("/v1").length, 1)
    // A slow server leaves the time for another probe. The pause before it is twice as long as a probe.
    const [first, second] = sent(`${server.url}/health/live`).map(({ sentAt }) => sentAt)
    assert(first + 5500 < (second ?? Infinity), `probes at ${first} and ${second} ms`)
  })

  test("an explicit silenceMs replaces the probes", async context => {
    const net = await network(context, server.port)
    net.isStalled = true
    const { starcite, sent, endedBy } = recorded([net.url, server.url], { silenceMs: 3000 })
    await take(starcite.list(), 1)
    assert(endedBy(/Nothing has come for 3000 ms/)[0].url.startsWith(net.url))
    assert.deepEqual(sent("/health"), [])
  })

  test("a wrong list is an error at once", () => {
    assert.throws(() => new Starcite([]), { code: "invalid_url", message: /empty/ })
    for (const url of ["b:4000", "", "http://", undefined]) {
      assert.throws(() => new Starcite([server.url, url]), {
        code: "invalid_url",
        message: /index 1/,
      })
    }
  })

  test("a backend gets compressed responses only on request", async () => {
    const chat = await new Starcite(server.url).create()
    await chat.append("message", { text: numbers(5000).join() })
    for (const [compression, expected] of [
      [undefined, null],
      [true, "gzip"],
    ]) {
      let response
      const send = async (url, init) => (response = await fetch(url, init))
      await recorded(server.url, { send, compression }).starcite.session(chat.id).events()
      assert.equal(response.headers.get("content-encoding"), expected)
    }
  })

  test("a certificate that cannot be verified is an error after three tries, unless another node works", async context => {
    const dir = await folder(context)
    execFileSync(process.env.STARCITE, ["init", dir, "--nodes", "a@127.0.0.1"])
    const env = {
      STARCITE_TLS_CERT: join(dir, "a/server.pem"),
      STARCITE_TLS_KEY: join(dir, "a/server.key"),
    }
    const opsPort = await freePort()
    const { port } = await serve(context, { env: { ...env, STARCITE_OPS_PORT: opsPort } })
    await until(() =>
      fetch(`http://127.0.0.1:${opsPort}/health/ready`).then(
        ({ ok }) => ok,
        () => false,
      ),
    )
    const url = `https://127.0.0.1:${port}`
    const { starcite, sent } = recorded(url)
    for (const call of [
      () => starcite.create(),
      () => take(starcite.changes()),
      () => take(starcite.feed("all")),
    ]) {
      await assert.rejects(call, {
        code: "invalid_certificate",
        isUnknown: false,
        message: /NODE_EXTRA_CA_CERTS/,
      })
    }
    assert.equal(sent("/v1").length, 9)
    await new Starcite([url, server.url]).create()

    // A stream that has begun waits for a valid certificate.
    let failures = 0
    const net = await network(context, server.port)
    const changes = new Starcite(net.url, {
      fetch: (own, init) => fetch(0 < failures-- ? url : own, init),
    }).changes()
    await changes.next()
    failures = 3
    net.cut()
    for await (const { kind } of changes) if (kind === "open") break
    assert(failures < 0)
  })
})
