import { convertFileListToFileUIParts, isFileUIPart, type FileUIPart, type UIMessage } from "ai"
import { useEffect, useEffectEvent, useRef, type SubmitEvent } from "react"
import { textOf } from "@/lib/text.ts"
import { useDraft } from "./drafts.ts"
import { submitOnEnter } from "./editor.tsx"
import { COMPOSER_ID } from "./focus.ts"
import { IconButton } from "./icon.tsx"
import { useNotice } from "./notices.tsx"

const FILE_BYTES_MAX = 3_000_000

type Props = {
  draftId: string
  hasUnsent: boolean
  queued: UIMessage[]
  onUnqueue: (messageId: string) => void
  onSend: (text: string, files: FileUIPart[]) => void
  onStop?: () => void
}

export function Composer({ draftId, hasUnsent, queued, onUnqueue, onSend, onStop }: Props) {
  const picker = useRef<HTMLInputElement>(null)
  const field = useRef<HTMLTextAreaElement>(null)
  const [text = "", setText] = useDraft<string>(`${draftId}/text`)
  const [files = [], setFiles] = useDraft<FileUIPart[]>(`${draftId}/files`)
  const notify = useNotice()
  // The user may have typed before the scripts have loaded.
  const keepEarlyText = useEffectEvent(() => field.current?.value && setText(field.current.value))
  useEffect(() => void keepEarlyText(), [])

  // No message may overtake one that was not sent, so the queue returns to the draft.
  const takeBackQueued = useEffectEvent(() => {
    for (const { id } of queued) onUnqueue(id)
    setText([...queued.map(textOf), text].join("\n\n").trim() || undefined)
    const queuedFiles = queued.flatMap(({ parts }) => parts.filter(isFileUIPart))
    if (queuedFiles.length > 0) setFiles([...queuedFiles, ...files])
  })
  useEffect(() => {
    if (hasUnsent && queued.length > 0) takeBackQueued()
  }, [hasUnsent, queued])

  async function attach(input: HTMLInputElement) {
    const sizes = Array.from(input.files ?? [], file => file.size)
    // A data URL has four characters for three bytes.
    sizes.push(...files.map(file => file.url.length * 0.75))
    if (sizes.reduce((sum, size) => sum + size, 0) > FILE_BYTES_MAX) notify("Attach at most 3 MB.")
    else setFiles([...files, ...(await convertFileListToFileUIParts(input.files ?? undefined))])
    input.value = ""
  }
  function send(event: SubmitEvent) {
    event.preventDefault()
    if (!text.trim() && files.length === 0) return
    if (hasUnsent) return notify("First retry or discard the message that was not sent.")
    onSend(text.trim(), files)
    setText(undefined)
    setFiles(undefined)
  }

  return (
    // With `dialog`, a click before the scripts have loaded does not put the text into the URL.
    // Without `autoComplete`, Firefox would restore the text after a reload, also for another user.
    <form className="composer" method="dialog" autoComplete="off" onSubmit={send}>
      <div className="files">
        {files.map((file, index) => (
          <span key={index}>
            {file.filename}
            <IconButton
              icon="close"
              label={`Remove ${file.filename}`}
              onClick={() => setFiles(files.length > 1 ? files.toSpliced(index, 1) : undefined)}
            />
          </span>
        ))}
      </div>
      <input ref={picker} type="file" multiple hidden onChange={event => attach(event.target)} />
      <IconButton icon="attach" label="Attach files" onClick={() => picker.current?.click()} />
      <textarea
        ref={field}
        id={COMPOSER_ID}
        name="text"
        aria-label="Message"
        placeholder="Send a message"
        rows={1}
        value={text}
        onChange={event => setText(event.target.value || undefined)}
        onKeyDown={submitOnEnter}
        autoFocus
      />
      {onStop && <IconButton className="stop" icon="stop" label="Stop" onClick={onStop} />}
      <IconButton type="submit" className="primary" icon="up" label="Send" />
    </form>
  )
}
