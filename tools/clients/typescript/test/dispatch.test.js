// On Node, plain requests go below `fetch`, and behave as they would with it.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { subscribe, unsubscribe } from "node:diagnostics_channel"
import { once } from "node:events"
import { createServer } from "node:http"
import { connect } from "node:net"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { brotliCompressSync, gzipSync } from "node:zlib"
import { Starcite } from "../starcite.js"
import { serve } from "./server.js"

const server = await serve({ after })
await server.ready()

/** An HTTP server that ends with the test. */
async function listen(context, handle) {
  const http = createServer(handle).listen(0, "127.0.0.1")
  await once(http, "listening")
  context.after(() => (http.close(), http.closeAllConnections()))
  return Object.assign(http, { url: `http://127.0.0.1:${http.address().port}` })
}

test("an append reaches undici with its whole body, unless `fetch` was replaced", async context => {
  const chat = await new Starcite(server.url).create()
  const areWhole = []
  const record = ({ request }) => areWhole.push(Buffer.isBuffer(request.body))
  subscribe("undici:request:create", record)
  context.after(() => unsubscribe("undici:request:create", record))
  await chat.append("message", { text: "é" })
  const replaced = context.mock.method(globalThis, "fetch")
  await chat.append("message", { text: "é" })

  assert.deepEqual([areWhole, replaced.mock.callCount()], [[true, false], 1])
})

test("appends follow a redirect, and only the first reaches it twice", async context => {
  const { id } = await new Starcite(server.url).create()
  let requests = 0
  const { url } = await listen(context, (request, response) => {
    requests += 1
    response.writeHead(307, { location: server.url + request.url }).end("Moved")
  })
  const chat = new Starcite(url).session(id)
  for (const expected of [1, 2]) {
    const { seq, deduped } = await chat.append("message")
    assert.deepEqual([seq, deduped, requests], [expected, false, expected + 1])
  }
})

test("a response can follow a hint, be compressed, and cut a character", async context => {
  const encodings = { identity: Buffer.from, gzip: gzipSync, br: brotliCompressSync }
  const { url } = await listen(context, (request, response) => {
    const encoding = request.url.split("/").at(-1)
    const bytes = encodings[encoding]('{"title":"é"}')
    response.writeEarlyHints({ link: "</a>; rel=preload" })
    response.writeHead(200, { "content-encoding": encoding }).write(bytes.subarray(0, 11))
    response.end(bytes.subarray(11))
  })
  for (const encoding of Object.keys(encodings)) {
    assert.deepEqual(await new Starcite(url).session(encoding).get(), { title: "é" })
  }
})

test("an abort or a silence ends the connection, before and within the body", async context => {
  const http = await listen(context)
  for (const hasBegun of [false, true]) {
    const controller = new AbortController()
    const { signal } = controller
    const aborted = new Starcite(http.url, { silenceMs: 600_000 }).session("a").events({ signal })
    const [request, response] = await once(http, "request")
    if (hasBegun) await new Promise(resolve => response.write("{", resolve))
    controller.abort()
    await assert.rejects(aborted, { name: "AbortError" })
    await new Promise(resolve => request.socket.on("close", resolve))
  }
  http.on("request", (_, response) => response.write("{"))
  const silent = new Starcite(http.url, { silenceMs: 50, retryMs: 0 }).session("a").get()
  await assert.rejects(silent, { code: "no_answer", message: /Nothing has come/ })
})

test("Node's proxy from the environment gets each append", async context => {
  let sent = ""
  const proxy = await listen(context)
  // The bytes of a tunnel, or of requests in absolute form, which the server accepts too.
  proxy.removeAllListeners("connection").on("connection", client => {
    const upstream = connect(server.port, "127.0.0.1").on("error", () => client.destroy())
    client.on("error", () => {}).on("close", () => upstream.destroy())
    client.on("data", bytes => {
      sent += bytes
      if (String(bytes).startsWith("CONNECT ")) client.write("HTTP/1.1 200 OK\r\n\r\n")
      else upstream.write(bytes)
    })
    upstream.pipe(client)
  })
  const program = `import { Starcite } from "${import.meta.resolve("../starcite.js")}"
    const chat = await new Starcite("${server.url}").create()
    for (const type of ["a", "b"]) await chat.append(type)`
  const env = { NODE_USE_ENV_PROXY: "1", http_proxy: proxy.url }
  await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { env })
  assert.equal(sent.match(/\/append HTTP/g).length, 2)
})
