// The clients of the backend. Client components must not import this file.
import { Starcite } from "starcite"

export const url = process.env.STARCITE_URL ?? "http://127.0.0.1:4000"
const token = process.env.STARCITE_TOKEN
/** A user waits for a page or an action, so these give up within seconds of an outage. */
const BRIEFLY = { retryMs: 2000, silenceMs: 3000 }
export const backend = new Starcite(url, { token, ...BRIEFLY })

async function issue(issuer: Starcite, user: string, scopes: string[]) {
  const principal = { tenant_id: "acme", id: user, type: "user" as const }
  return (await issuer.issueToken({ principal, scopes })).token
}

/** A page can read the user's chats and stop answers, but cannot forge a message. */
export function pageToken(user: string) {
  return issue(backend, user, ["session:read", "session:stop"])
}

/** A client for one request. It reaches only the user's chats, whichever id the request names. */
export function asUser(user: string, { isPatient = false } = {}) {
  const scopes = ["session:create", "session:read", "session:append", "session:delete"]
  const limits = isPatient ? {} : BRIEFLY
  const issuer = new Starcite(url, { token, ...limits })
  return new Starcite(url, { token: () => issue(issuer, user, scopes), ...limits })
}
