// The route /api/token, which issues the page's token.
import { Starcite } from "starcite"
import { currentUser } from "./user.ts"

const backend = new Starcite("http://127.0.0.1:4000", { token: process.env.STARCITE_TOKEN })

export async function POST(request: Request) {
  const userId = await currentUser(request)
  if (!userId) return new Response("Sign in first", { status: 401 })
  const principal = { tenant_id: "acme", type: "user", id: userId } as const
  const { token } = await backend.issueToken({ principal, scopes: ["session:read", "session:stop"] })
  return new Response(token)
}
