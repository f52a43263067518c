import type { KeyboardEvent, SubmitEvent } from "react"

/** Enter submits the form, and Shift+Enter adds a line. */
export function submitOnEnter(event: KeyboardEvent<HTMLTextAreaElement>) {
  if (event.key !== "Enter" || event.shiftKey || event.nativeEvent.isComposing) return
  event.preventDefault()
  event.currentTarget.form?.requestSubmit()
}

type Props = {
  label: string
  text: string
  maxLength?: number
  onSave: (text: string) => void
  onClose: () => void
}

/** Edits a title or a question in its place. */
export function Editor({ label, text, maxLength, onSave, onClose }: Props) {
  function save(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault()
    const edited = String(new FormData(event.currentTarget).get("edited")).trim()
    if (edited) onSave(edited)
    onClose()
  }
  function closeOnEscape(event: KeyboardEvent) {
    if (event.key !== "Escape") return
    // The drawer around a title stays open.
    event.preventDefault()
    onClose()
  }
  return (
    <form className="editor" onSubmit={save} onKeyDown={closeOnEscape}>
      <textarea
        name="edited"
        aria-label={label}
        defaultValue={text}
        maxLength={maxLength}
        onKeyDown={submitOnEnter}
        autoFocus
        required
      />
      <button type="button" onClick={onClose}>
        Cancel
      </button>
      <button className="primary">Save</button>
    </form>
  )
}
