// Issues the page's token, and stores a message for the signed-in user.
import { createServer, type IncomingMessage } from "node:http"
import { text } from "node:stream/consumers"
import { Starcite } from "starcite"

const url = "http://127.0.0.1:4000"
const backend = new Starcite(url, { token: process.env.STARCITE_TOKEN })

async function issue(id: string, scopes: string[]) {
  return (await backend.issueToken({ principal: { tenant_id: "acme", id, type: "user" }, scopes })).token
}

async function handle(request: IncomingMessage) {
  const id = "u1" // The id of the signed-in user.
  if (request.method === "GET") return issue(id, ["session:read", "session:stop"])
  const user = new Starcite(url, { token: () => issue(id, ["session:create", "session:read", "session:post"]) })
  const chat = await user.create()
  await chat.append("message", { text: await text(request) })
  return chat.id
}

createServer((request, response) => {
  response.setHeader("cache-control", "no-store") // A cache could pass the token to the next user.
  handle(request).then(
    body => response.end(body),
    () => response.destroy(),
  )
}).listen(3000, "127.0.0.1")
