import Link, { useLinkStatus } from "next/link"
import { usePathname, useRouter } from "next/navigation"
import { useTransition, type ReactNode } from "react"
import { remove, rename } from "@/lib/actions.ts"
import { discardDrafts, useDraft } from "./drafts.ts"
import { Editor } from "./editor.tsx"
import { IconButton } from "./icon.tsx"
import { useNotice } from "./notices.tsx"

type Props = { id: string; title: string }

const hrefOf = (id: string) => `/chat/${encodeURIComponent(id)}`

export function ChatLink({ id, title, children }: Props & { children: ReactNode }) {
  const isCurrent = usePathname() === hrefOf(id)
  return (
    <div className="chat-link">
      <Link href={hrefOf(id)} prefetch={false} aria-current={isCurrent && "page"}>
        <Title text={title} />
      </Link>
      {children}
    </div>
  )
}

function Title({ text }: { text: string }) {
  return <span className={useLinkStatus().pending ? "pending" : ""}>{text}</span>
}

/** A row of the sidebar. A change arrives through the sidebar's stream, as in every other tab. */
export function StoredChatLink({ id, title }: Props) {
  const isCurrent = usePathname() === hrefOf(id)
  const router = useRouter()
  const notify = useNotice()
  const [newTitle, setNewTitle] = useDraft<string>(`${id}/title`)
  const [isSaving, startTransition] = useTransition()

  function saveTitle(text: string) {
    const fail = () => notify("The chat could not be renamed.")
    startTransition(() => rename(id, text).then(() => setNewTitle(undefined), fail))
  }
  function confirmRemoval() {
    if (!confirm(`Delete "${title}" and its shared links?`)) return
    if (isCurrent) router.replace("/")
    const fail = () => notify("The chat could not be deleted.")
    remove(id).then(() => discardDrafts(id), fail)
  }

  if (newTitle !== undefined) {
    return (
      <Editor
        label="Title"
        text={newTitle}
        maxLength={200}
        isSaving={isSaving}
        onChange={setNewTitle}
        onSave={saveTitle}
      />
    )
  }
  return (
    <ChatLink id={id} title={title}>
      <IconButton icon="edit" label="Rename" onClick={() => setNewTitle(title)} />
      <IconButton icon="trash" label="Delete" onClick={confirmRemoval} />
    </ChatLink>
  )
}
