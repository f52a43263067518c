import type { KeyboardEvent, SubmitEvent } from "react"

/** Enter submits the form, and Shift+Enter adds a line. */
export function submitOnEnter(event: KeyboardEvent<HTMLTextAreaElement>) {
  if (event.key !== "Enter" || event.shiftKey || event.nativeEvent.isComposing) return
  event.preventDefault()
  event.currentTarget.form?.requestSubmit()
}

function focusAtEnd(field: HTMLTextAreaElement | null) {
  field?.focus()
  field?.setSelectionRange(field.value.length, field.value.length)
}

type Props = {
  label: string
  text: string
  maxLength?: number
  isSaving?: boolean
  /** `undefined` closes the editor. */
  onChange: (text: string | undefined) => void
  onSave: (text: string) => void
}

/** Edits a title or a question in its place. */
export function Editor({ label, text, maxLength, isSaving, onChange, onSave }: Props) {
  function save(event: SubmitEvent) {
    event.preventDefault()
    if (text.trim() && !isSaving) onSave(text.trim())
  }
  function closeOnEscape(event: KeyboardEvent) {
    if (event.key !== "Escape") return
    // The drawer around a title stays open.
    event.preventDefault()
    onChange(undefined)
  }
  return (
    <form className="editor" onSubmit={save} onKeyDown={closeOnEscape}>
      <textarea
        ref={focusAtEnd}
        name="edited"
        aria-label={label}
        value={text}
        maxLength={maxLength}
        onChange={event => onChange(event.target.value)}
        onKeyDown={submitOnEnter}
        required
      />
      <button type="button" onClick={() => onChange(undefined)}>
        Cancel
      </button>
      <button className="primary">{isSaving ? "Saving" : "Save"}</button>
    </form>
  )
}
