// The client of a page, which gets its tokens from the backend.
import { Starcite } from "starcite"

async function token() {
  const response = await fetch("/token")
  if (!response.ok) throw new Error(`/token responded with ${response.status}`)
  return response.text()
}
export const starcite = new Starcite("http://127.0.0.1:4000", { token })
