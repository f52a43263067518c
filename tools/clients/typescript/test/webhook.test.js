// The manual's receiver of webhooks, with a call from a real server.
import assert from "node:assert/strict"
import { once } from "node:events"
import { createServer } from "node:http"
import { text } from "node:stream/consumers"
import { test } from "node:test"
import { example } from "./frameworks.js"
import { serve } from "./server.js"

test("the example accepts only calls that the server has signed", async context => {
  const server = await serve(context, { env: { STARCITE_WEBHOOK_ALLOW: "127.0.0.1" } })
  await server.ready()
  const receiver = createServer().listen(0, "127.0.0.1")
  context.after(() => receiver.close().closeAllConnections())
  await once(receiver, "listening")
  const url = `http://127.0.0.1:${receiver.address().port}/`
  const called = once(receiver, "request")
  const put = async (path, value) => {
    const init = {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(value),
    }
    const response = await fetch(`${server.url}/v1/stream/${path}`, init)
    if (response.status === 503) return put(path, value)
    assert.ok(response.ok, await response.text())
  }
  await put("__ds/subscriptions/mailer", { type: "webhook", pattern: "mails/*", webhook: { url } })
  await put("mails/1", [{ to: "ada" }])
  const [call] = await called
  const signed = await text(call)

  const program = await example("webhook.mjs", server.url)
  const { webhook } = await import(`data:text/javascript,${encodeURIComponent(program)}`)
  const paths = []
  const post = (body, headers) =>
    webhook(path => paths.push(path))(new Request(url, { method: "POST", body, headers }))
  const otherKey = {
    "webhook-signature": call.headers["webhook-signature"].replace("kid=", "kid=other"),
  }
  for (const [body, headers] of [
    [signed, {}],
    [signed, otherKey],
    [`${signed} `, call.headers],
  ]) {
    assert.equal((await post(body, headers)).status, 401)
  }
  assert.deepEqual(await (await post(signed, call.headers)).json(), { done: true })
  assert.deepEqual(paths, ["mails/1"])
})
