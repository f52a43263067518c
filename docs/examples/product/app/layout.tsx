import type { Metadata, Viewport } from "next"
import type { ReactNode } from "react"
import { ClientProvider } from "@/components/client-provider.tsx"
import { Notices } from "@/components/notices.tsx"
import { Shell } from "@/components/shell.tsx"
import { TabSync } from "@/components/tab-sync.tsx"
import { TransportProvider } from "@/components/transport-provider.tsx"
import { url } from "@/lib/starcite.ts"
import { currentUser, signOut } from "@/lib/user.ts"
import "./styles.css"

// A chat's title would stay in the browser's history after a sign-out.
export const metadata: Metadata = { title: "Starcite Chat" }
export const viewport: Viewport = { interactiveWidget: "resizes-content" }

export default async function Layout({ children }: { children: ReactNode }) {
  const user = await currentUser()
  return (
    <html lang="en">
      <body>
        <TabSync user={user} />
        {user ? (
          // The key discards the client and all state when the user changes.
          <ClientProvider key={user} url={url} user={user}>
            <TransportProvider>
              <Notices>
                <Shell user={user} signOut={signOut}>
                  {children}
                </Shell>
              </Notices>
            </TransportProvider>
          </ClientProvider>
        ) : (
          children
        )}
      </body>
    </html>
  )
}
