"use client"
import Link from "next/link"
import {
  useEffect,
  useRef,
  useState,
  type MouseEvent,
  type ReactNode,
  type SubmitEvent,
} from "react"
import { useClient } from "./client-provider.tsx"
import { hasDrafts } from "./drafts.ts"
import { focusComposer, useFocusFallback } from "./focus.ts"
import { Icon, IconButton } from "./icon.tsx"
import { Sidebar } from "./sidebar.tsx"
import { useTransports } from "./transport-provider.tsx"

type Props = { user: string; signOut: () => Promise<void>; children: ReactNode }

/** The frame of a signed-in user's pages. On a narrow screen, the sidebar is a drawer. */
export function Shell({ user, signOut, children }: Props) {
  const starcite = useClient()
  const { hasAnyInput } = useTransports()
  const [isOpen, setOpen] = useState(false)
  const menu = useRef<HTMLButtonElement>(null)
  useFocusFallback()
  useEffect(() => {
    if (!isOpen) return
    function closeOnEscape({ key, defaultPrevented }: KeyboardEvent) {
      if (key !== "Escape" || defaultPrevented) return
      setOpen(false)
      menu.current?.focus()
    }
    addEventListener("keydown", closeOnEscape)
    return () => removeEventListener("keydown", closeOnEscape)
  }, [isOpen])

  function confirmSignOut(event: SubmitEvent) {
    const hasUnsent = hasAnyInput() || hasDrafts()
    if (hasUnsent && !confirm("Sign out, and discard what you have not sent?"))
      event.preventDefault()
    else starcite.close()
  }
  function skipToComposer() {
    setOpen(false)
    focusComposer()
  }
  function closeAfterLink({ target }: MouseEvent) {
    if (target instanceof Element && target.closest("a")) setOpen(false)
  }
  return (
    <div className="shell" data-open={isOpen}>
      <IconButton
        ref={menu}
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
        <button className="skip" onClick={skipToComposer}>
          Skip to the message field
        </button>
        <Sidebar />
        <form className="account" onSubmit={confirmSignOut} action={signOut}>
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
