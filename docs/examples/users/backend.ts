// Serves /api/token and /api/message without a framework: node --env-file backend.env backend.ts
import { createServer, type IncomingMessage } from "node:http"
import { text } from "node:stream/consumers"
import { POST as message } from "./message.ts"
import { POST as token } from "./token.ts"

const routes = new Map([
  ["POST /api/message", message],
  ["POST /api/token", token],
])

async function handle(request: IncomingMessage) {
  const route = routes.get(`${request.method} ${request.url}`)
  if (!route) return new Response("Not found", { status: 404 })
  const headers = { cookie: request.headers.cookie ?? "" }
  return route(new Request("http://backend/", { method: "POST", headers, body: await text(request) }))
}

createServer(async (request, response) => {
  const result = await handle(request).catch(error => {
    console.error(error)
    return new Response(null, { status: error.code === "wrong_owner" ? 403 : 500 })
  })
  response.writeHead(result.status).end(await result.text())
}).listen(3000, "127.0.0.1")
