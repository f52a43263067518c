import { redirect } from "next/navigation"
import { Icon } from "@/components/icon.tsx"
import { TabSync } from "@/components/tab-sync.tsx"
import { currentUser, signIn } from "@/lib/user.ts"

export default async function SignInPage() {
  if (await currentUser()) redirect("/")
  return (
    <main className="centered">
      {/* After a cookie has expired, a link leads here within the previous user's layout. */}
      <TabSync />
      <form className="card" action={signIn}>
        <span className="logo">
          <Icon name="star" />
        </span>
        <h1>Sign in to Starcite Chat</h1>
        <p>This example asks for no password. Each name has its own chats.</p>
        <label>
          Name
          <input
            name="user"
            pattern="\w{1,40}"
            title="Letters from A to Z, and digits"
            autoFocus
            required
          />
        </label>
        <button className="primary">Sign in</button>
      </form>
    </main>
  )
}
