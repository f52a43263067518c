import { after } from "next/server"
import { answer } from "@/lib/answer.ts"
import { currentUser } from "@/lib/user.ts"

/** A serverless host ends the function after this many seconds. */
export const maxDuration = 300

export async function POST(request: Request) {
  const user = await currentUser()
  if (!user) return new Response("Sign in first", { status: 401 })
  // With `after`, Next.js finishes the answer before it exits or is suspended.
  return answer(request, user, { waitUntil: after, timeoutMs: (maxDuration - 10) * 1000 })
}
