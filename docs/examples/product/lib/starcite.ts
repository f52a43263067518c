// The clients of the backend. Client components must not import this file.
import { Starcite } from "starcite"

export const url = process.env.STARCITE_URL ?? "http://127.0.0.1:4000"
export const backend = new Starcite(url, { token: process.env.STARCITE_TOKEN })

async function issue(user: string, scopes: string[]) {
  const principal = { tenant_id: "acme", id: user, type: "user" as const }
  return (await backend.issueToken({ principal, scopes })).token
}

/** A page can read the user's chats and stop answers, but cannot forge a message. */
export function pageToken(user: string) {
  return issue(user, ["session:read", "session:stop"])
}

/** A client for one request. It reaches only the user's chats, whichever id the request names. */
export function asUser(user: string) {
  const scopes = ["session:create", "session:read", "session:append", "session:delete"]
  return new Starcite(url, { token: () => issue(user, scopes) })
}
