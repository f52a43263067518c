// The route /api/message, which stores a user's message and starts its answer.
import { Starcite } from "starcite"
import { model } from "./model.ts"
import { currentUser } from "./user.ts"

const backend = new Starcite("http://127.0.0.1:4000", { token: process.env.STARCITE_TOKEN })

export async function POST(request: Request) {
  const userId = await currentUser(request)
  if (!userId) return new Response("Sign in first", { status: 401 })
  const { id, text } = (await request.json()) as { id: unknown; text: unknown }
  if (typeof id !== "string" || typeof text !== "string") return new Response("Send id and text", { status: 400 })

  const chat = await backend.open(id, { owner: { type: "user", id: userId } })
  await chat.append("message", { text })
  chat.run(async run => run.pipe(model(await chat.turns(), run.signal)), { takeover: true }).catch(console.error)
  return new Response(null, { status: 202 })
}
