// The client of a page, which gets its tokens from the backend.
import { Starcite } from "starcite"

async function token() {
  const response = await fetch("/api/token", { method: "POST" })
  if (!response.ok) throw new Error(`/api/token responded with ${response.status}`)
  return response.text()
}

/** Call this after each sign-in. A sign-out in any tab closes the client. */
export function connect() {
  const starcite = new Starcite("http://127.0.0.1:4000", { token })
  const tabs = new BroadcastChannel("sign-out")
  tabs.onmessage = () => starcite.close()
  starcite.signal.addEventListener("abort", () => tabs.close())
  function signOut() {
    if (!starcite.signal.aborted) tabs.postMessage("")
    starcite.close()
  }
  return { starcite, signOut }
}
