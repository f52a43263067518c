"use client"
import Link from "next/link"
import { useState, type MouseEvent, type ReactNode } from "react"
import { useClient } from "./client-provider.tsx"
import { Icon, IconButton } from "./icon.tsx"
import { Sidebar } from "./sidebar.tsx"

type Props = { user: string; signOut: () => Promise<void>; children: ReactNode }

/** The frame of a signed-in user's pages. On a narrow screen, the sidebar is a drawer. */
export function Shell({ user, signOut, children }: Props) {
  const starcite = useClient()
  const [isOpen, setOpen] = useState(false)
  function closeAfterLink({ target }: MouseEvent) {
    if (target instanceof Element && target.closest("a")) setOpen(false)
  }
  return (
    <div className="shell" data-open={isOpen}>
      <IconButton
        className="menu"
        icon="menu"
        label="Chats"
        aria-expanded={isOpen}
        onClick={() => setOpen(true)}
      />
      <aside onClick={closeAfterLink}>
        <div className="brand">
          <span className="logo">
            <Icon name="star" />
          </span>
          Starcite Chat
        </div>
        <Link className="new-chat" href="/" prefetch={false}>
          <Icon name="plus" />
          New chat
        </Link>
        <Sidebar />
        <form className="account" onSubmit={() => starcite.close()} action={signOut}>
          <span>{user}</span>
          <button>Sign out</button>
        </form>
      </aside>
      <button
        className="backdrop"
        aria-label="Close the list of chats"
        onClick={() => setOpen(false)}
      />
      {children}
    </div>
  )
}
