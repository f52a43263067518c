"use client"
import { generateId } from "ai"
import { usePathname } from "next/navigation"
import { useMemo } from "react"
import { Chat } from "./chat.tsx"

/** A new chat is only an id until its first message. */
export function NewChat() {
  const pathname = usePathname()
  // The Back button can return to this page at the URL of its chat.
  const id = useMemo(() => pathname.match(/^\/chat\/(\w+)$/)?.[1] ?? generateId(), [pathname])
  // `router.push` would replace the page in the middle of the answer. This changes only the URL.
  const showUrl = () => history.replaceState(null, "", `/chat/${id}`)
  return <Chat key={id} id={id} onStart={pathname === "/" ? showUrl : undefined} />
}
