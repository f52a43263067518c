import { pageToken } from "@/lib/starcite.ts"
import { currentUser } from "@/lib/user.ts"

export async function POST(request: Request) {
  const user = await currentUser()
  // The page names its user, because another tab may have changed the cookie.
  const expected = await request.text()
  if (!user || user !== expected) return new Response("Sign in first", { status: 401 })
  return new Response(await pageToken(user))
}
