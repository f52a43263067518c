// Issues a token for the signed-in user.
import { createServer } from "node:http"
import { Starcite } from "starcite"

const starcite = new Starcite("http://127.0.0.1:4000", { token: process.env.STARCITE_TOKEN })

createServer((request, response) => {
  const id = "u1" // The id of the signed-in user.
  const principal = { tenant_id: "acme", id, type: "user" as const }
  const scopes = ["session:create", "session:read", "session:append"]
  response.setHeader("cache-control", "no-store") // A cache could pass the token to the next user.
  starcite.issueToken({ principal, scopes }).then(
    ({ token }) => response.end(token),
    () => response.destroy(), // The page retries.
  )
}).listen(3000, "127.0.0.1")
