// The backend of the page, as a process of its own. The header `x-user` stands in for a sign-in.
import { readFileSync } from "node:fs"
import { createServer } from "node:http"
import { convertToModelMessages, isStepCount, streamText } from "ai"
import { respond } from "../../src/ai/index.js"
import { Starcite } from "../../starcite.js"
import { Script } from "./model.js"

const { STARCITE_URL, STARCITE_TOKEN, PAGE } = process.env
const backend = new Starcite(STARCITE_URL, { token: STARCITE_TOKEN, retryMs: 60_000 })
const scripts = new Map()
const scriptOf = id => scripts.get(id) ?? scripts.set(id, new Script()).get(id)

async function issue(request, scopes) {
  const principal = { tenant_id: "acme", id: request.headers.get("x-user"), type: "user" }
  return (await backend.issueToken({ principal, scopes })).token
}

async function chat(request) {
  const token = () => issue(request, ["session:create", "session:read", "session:append"])
  const starcite = new Starcite(STARCITE_URL, { token, retryMs: 60_000 })
  const { ttlSeconds } = await request.clone().json()
  const generate = async ({ messages, abortSignal, session }) => {
    const { model, tools } = scriptOf(session.id)
    const settings = {
      model,
      tools,
      toolApproval: { book: "user-approval" },
      stopWhen: isStepCount(5),
    }
    const prompt = await convertToModelMessages(messages)
    return streamText({ ...settings, messages: prompt, abortSignal, onError() {} })
  }
  return respond(starcite, request, generate, { ttlSeconds })
}

async function handle(request) {
  const [, route, id] = new URL(request.url).pathname.split("/")
  if (route === "api") return chat(request)
  if (route === "token") return new Response(await issue(request, ["session:read", "session:stop"]))
  if (route === "release") scriptOf(id).release()
  if (route === "release" || route === "script") {
    const { prompts, booked, aborted } = scriptOf(id)
    return Response.json({ prompts, booked, aborted })
  }
  const [type, text] =
    route === "page.js"
      ? ["text/javascript", readFileSync(PAGE)]
      : [
          "text/html",
          "<!doctype html><meta charset=utf-8><body><script type=module src=/page.js></script>",
        ]
  return new Response(text, { headers: { "content-type": type } })
}

const server = createServer(async (incoming, outgoing) => {
  const { method, headers, url } = incoming
  const body = method === "POST" ? incoming : undefined
  const response = await handle(
    new Request(`http://app${url}`, { method, headers, body, duplex: "half" }),
  )
  outgoing.writeHead(response.status, Object.fromEntries(response.headers))
  for await (const bytes of response.body) outgoing.write(bytes)
  outgoing.end()
})
// A busy process could close an idle connection on which a request has just arrived.
server.keepAliveTimeout = 0
server.listen(0, "127.0.0.1", () => process.send(server.address().port))
process.on("disconnect", () => process.exit())
