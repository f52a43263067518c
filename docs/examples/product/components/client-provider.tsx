"use client"
import { createContext, use, useState, type ReactNode } from "react"
import { Starcite } from "starcite"
import { forceReload } from "./reload.ts"

const Context = createContext<Starcite | null>(null)

/** The signed-in user's client. A constant of a module would serve the next user, too. */
export function useClient() {
  return use(Context)!
}

type Props = { url: string; user: string; children: ReactNode }

export function ClientProvider({ url, user, children }: Props) {
  const [starcite] = useState(() => new Starcite(url, { token: () => fetchToken(user) }))
  return <Context value={starcite}>{children}</Context>
}

async function fetchToken(user: string) {
  const response = await fetch("/api/token", { method: "POST", body: user })
  // The sign-in has ended. A reload leaves nothing of it in the page.
  if (response.status === 401) forceReload()
  if (!response.ok) throw new Error(`/api/token responded with ${response.status}`)
  return response.text()
}
