import { redirect } from "next/navigation"
import { Icon } from "@/components/icon.tsx"
import { TabSync } from "@/components/tab-sync.tsx"
import { currentUser, NAME_PATTERN, signIn } from "@/lib/user.ts"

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
            pattern={NAME_PATTERN}
            title="Up to 40 letters, digits and spaces"
            autoFocus
            required
          />
        </label>
        <button className="primary">Sign in</button>
      </form>
    </main>
  )
}
