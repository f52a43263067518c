import { convertFileListToFileUIParts, type FileUIPart } from "ai"
import { useRef, useState, type SubmitEvent } from "react"
import { submitOnEnter } from "./editor.tsx"
import { COMPOSER_ID } from "./focus.ts"
import { IconButton } from "./icon.tsx"
import { useNotice } from "./notices.tsx"

const FILE_BYTES_MAX = 3_000_000

type Props = { onSend: (text: string, files: FileUIPart[]) => void; onStop?: () => void }

export function Composer({ onSend, onStop }: Props) {
  const picker = useRef<HTMLInputElement>(null)
  const [files, setFiles] = useState<FileUIPart[]>([])
  const notify = useNotice()

  async function attach(input: HTMLInputElement) {
    const bytes = Array.from(input.files ?? []).reduce((sum, file) => sum + file.size, 0)
    if (bytes > FILE_BYTES_MAX) notify("Attach at most 3 MB.")
    else setFiles(await convertFileListToFileUIParts(input.files ?? undefined))
    input.value = ""
  }
  function send(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault()
    const text = String(new FormData(event.currentTarget).get("text")).trim()
    if (!text) return
    onSend(text, files)
    setFiles([])
    event.currentTarget.reset()
  }

  return (
    // With `dialog`, a click before the scripts have loaded does not put the text into the URL.
    <form className="composer" method="dialog" onSubmit={send}>
      {files.length > 0 && (
        <div className="files">
          {files.map(file => file.filename).join(", ")}
          <IconButton icon="close" label="Remove the files" onClick={() => setFiles([])} />
        </div>
      )}
      <input ref={picker} type="file" multiple hidden onChange={event => attach(event.target)} />
      <IconButton icon="attach" label="Attach files" onClick={() => picker.current?.click()} />
      <textarea
        id={COMPOSER_ID}
        name="text"
        aria-label="Message"
        placeholder="Send a message"
        rows={1}
        onKeyDown={submitOnEnter}
        autoFocus
      />
      {onStop && <IconButton className="stop" icon="stop" label="Stop" onClick={onStop} />}
      <IconButton type="submit" className="primary" icon="up" label="Send" />
    </form>
  )
}
