import { pageToken } from "@/lib/starcite.ts"
import { currentUser } from "@/lib/user.ts"

export async function POST(request: Request) {
  const user = await currentUser()
  // The page names its user, because another tab may have changed the cookie.
  if (!user || user !== (await request.text())) return new Response("Sign in first", { status: 401 })
  return new Response(await pageToken(user))
}
