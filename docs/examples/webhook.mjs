// Receives the calls of a subscription's webhook.
import { createPublicKey, verify } from "node:crypto"

const KEYS_URL = "http://127.0.0.1:4000/v1/stream/__ds/jwks.json"
const AGE_SECONDS_MAX = 300
let keys = []

/** Returns a route that calls `work(path, offset)` for each stream, and then acknowledges the messages. */
export const webhook = work => async request => {
  const body = await request.text()
  if (!(await isSigned(body, request.headers.get("webhook-signature")))) return new Response(null, { status: 401 })
  for (const stream of JSON.parse(body).streams) await work(stream.path, stream.acked_offset)
  return Response.json({ done: true })
}

async function isSigned(body, header) {
  const [, time, kid, signature] = header?.match(/^t=(\d+),kid=(.+),ed25519=(.+)$/) ?? []
  if (!time || AGE_SECONDS_MAX < Math.abs(Date.now() / 1000 - Number(time))) return false
  // The server generates its key when the first subscription is created.
  if (!keys.some(key => key.kid === kid)) keys = (await (await fetch(KEYS_URL)).json()).keys
  const jwk = keys.find(key => key.kid === kid)
  if (!jwk) return false
  const key = createPublicKey({ key: jwk, format: "jwk" })
  return verify(null, Buffer.from(`${time}.${body}`), key, Buffer.from(signature, "base64url"))
}
