import { useEffect, useRef, useState } from "react"
import type { SessionRecord, Starcite } from "starcite"
import { share, unshare } from "@/lib/actions.ts"
import { useClient } from "./client-provider.tsx"
import { CopyButton } from "./copy-button.tsx"

/** The id of a shared fork is the path of its public page. */
async function listLinks(starcite: Starcite, id: string, signal?: AbortSignal) {
  const forks = await Array.fromAsync(starcite.list({ forkedFrom: id, archived: "all", signal }))
  return forks.filter(fork => fork.id.startsWith("shared/"))
}

export function ShareButton({ id }: { id: string }) {
  const starcite = useClient()
  const dialog = useRef<HTMLDialogElement>(null)
  const [links, setLinks] = useState<SessionRecord[]>([])
  const [problem, setProblem] = useState("")
  const [isPending, setPending] = useState(false)
  useEffect(() => {
    const listing = new AbortController()
    // The dialog lists again, and reports a failure.
    listLinks(starcite, id, listing.signal).then(setLinks, () => {})
    return () => listing.abort()
  }, [starcite, id])

  /** Lists the links also after a failure, because the change may have happened. */
  async function update(change?: Promise<void>) {
    const fail = () => setProblem("That did not work. Please try again.")
    setProblem("")
    setPending(true)
    await change?.catch(fail)
    await listLinks(starcite, id).then(setLinks, fail)
    setPending(false)
  }
  function open() {
    dialog.current?.showModal()
    // Another tab may have changed the links.
    update()
  }

  const isShared = links.length > 0
  return (
    <>
      <button className={isShared ? "primary" : ""} onClick={open}>
        {isShared ? "Shared" : "Share"}
      </button>
      <dialog ref={dialog} aria-label="Share this chat">
        <form method="dialog" className="card">
          <h2>{isShared ? "This chat is shared" : "Share this chat"}</h2>
          <p>Anyone with the link can read the text. Files and later messages stay private.</p>
          {links.map(link => (
            <div key={link.id} className="link">
              <input aria-label="Link" value={`${location.origin}/${link.id}`} readOnly />
              <CopyButton text={`${location.origin}/${link.id}`} />
              <small>Created {new Date(link.created_at).toLocaleDateString()}</small>
              <button type="button" disabled={isPending} onClick={() => update(unshare(link.id))}>
                Withdraw
              </button>
            </div>
          ))}
          {problem && <div role="alert">{problem}</div>}
          {!isShared && (
            <button
              type="button"
              className="primary"
              disabled={isPending}
              onClick={() => update(share(id))}
            >
              Create a link
            </button>
          )}
          <button>Done</button>
        </form>
      </dialog>
    </>
  )
}
