// The application's team, and the clients with which its backend acts for members and agents.
import { Starcite, type Session } from "starcite"

const url = "http://127.0.0.1:4000"
export const backend = new Starcite(url, { token: process.env.STARCITE_TOKEN })
export const team = { type: "service", id: "team/42" } as const
/** Your application keeps this list. */
export const members = ["user:ann", "user:bob"]

export function asMember(id: string) {
  const principal = { tenant_id: "acme", type: "user", id } as const
  const wanted = { principal, ownerPrincipalIds: [team.id], scopes: ["session:read", "session:post", "session:stop"] }
  return new Starcite(url, { token: async () => (await backend.issueToken(wanted)).token })
}

export function asAgent(id: string, session: Session) {
  const principal = { tenant_id: "acme", type: "agent", id } as const
  const wanted = { principal, sessionIds: [session.id], scopes: ["session:read", "session:append"] }
  return new Starcite(url, { token: async () => (await backend.issueToken(wanted)).token }).session(session.id)
}
