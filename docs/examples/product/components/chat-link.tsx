import Link from "next/link"
import { usePathname, useRouter } from "next/navigation"
import { useEffect, useState } from "react"
import { remove, rename } from "@/lib/actions.ts"
import { Editor } from "./editor.tsx"
import { IconButton } from "./icon.tsx"
import { useNotice } from "./notices.tsx"

/** A row of the sidebar. A change arrives through the sidebar's stream, as in every other tab. */
export function ChatLink({ id, title }: { id: string; title: string }) {
  const href = `/chat/${encodeURIComponent(id)}`
  const isCurrent = usePathname() === href
  const router = useRouter()
  const notify = useNotice()
  const [isRenaming, setRenaming] = useState(false)
  // The server names the tab when it renders a chat. A new or renamed chat gets its title here.
  useEffect(() => {
    if (!isCurrent) return
    document.title = title
    return () => {
      if (document.title === title) document.title = "Starcite Chat"
    }
  }, [isCurrent, title])

  function saveTitle(text: string) {
    rename(id, text).catch(() => notify("The chat could not be renamed."))
  }
  function confirmRemoval() {
    if (!confirm(`Delete "${title}" and its shared links?`)) return
    if (isCurrent) router.replace("/")
    remove(id).catch(() => notify("The chat could not be deleted."))
  }

  if (isRenaming) {
    return (
      <Editor
        label="Title"
        text={title}
        maxLength={200}
        onSave={saveTitle}
        onClose={() => setRenaming(false)}
      />
    )
  }
  return (
    <div className="chat-link">
      <Link href={href} prefetch={false} aria-current={isCurrent && "page"}>
        {title}
      </Link>
      <IconButton icon="edit" label="Rename" onClick={() => setRenaming(true)} />
      <IconButton icon="trash" label="Delete" onClick={confirmRemoval} />
    </div>
  )
}
