"use client"
import { createContext, use, useState, type ReactNode } from "react"
import { Starcite } from "starcite"
import { watchedFetch } from "./outage.ts"
import { forceReload } from "./reload.ts"

const Context = createContext<Starcite | null>(null)

/** The signed-in user's client. A constant of a module would serve the next user, too. */
export function useClient() {
  return use(Context)!
}

type Props = { url: string; user: string; children: ReactNode }

export function ClientProvider({ url, user, children }: Props) {
  const token = () => fetchToken(user)
  // The page shows an outage, and goes on by itself afterwards.
  const [starcite] = useState(
    () => new Starcite(url, { token, fetch: watchedFetch, retryMs: Infinity }),
  )
  return <Context value={starcite}>{children}</Context>
}

async function fetchToken(user: string) {
  const signal = AbortSignal.timeout(15_000)
  const response = await watchedFetch("/api/token", { method: "POST", body: user, signal })
  // The sign-in has ended. A reload leaves nothing of it in the page.
  if (response.status === 401) forceReload()
  if (!response.ok) throw new Error(`/api/token responded with ${response.status}`)
  return response.text()
}
