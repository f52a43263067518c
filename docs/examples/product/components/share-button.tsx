import { useRef, useState } from "react"
import { share } from "@/lib/actions.ts"
import { useNotice } from "./notices.tsx"

export function ShareButton({ id }: { id: string }) {
  const dialog = useRef<HTMLDialogElement>(null)
  const [link, setLink] = useState("")
  const notify = useNotice()
  function show(key: string) {
    setLink(`${location.origin}/shared/${key}`)
    dialog.current?.showModal()
  }
  return (
    <>
      <button onClick={() => share(id).then(show, () => notify("The chat could not be shared."))}>
        Share
      </button>
      <dialog ref={dialog}>
        <form method="dialog" className="card">
          <h2>Share this chat</h2>
          <p>Anyone with this link can read the messages so far.</p>
          <input
            aria-label="Link"
            value={link}
            onClick={event => event.currentTarget.select()}
            readOnly
          />
          <button className="primary">Done</button>
        </form>
      </dialog>
    </>
  )
}
