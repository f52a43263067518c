import { useState } from "react"
import { IconButton } from "./icon.tsx"
import { useNotice } from "./notices.tsx"

export function CopyButton({ text }: { text: string }) {
  const [isCopied, setCopied] = useState(false)
  const notify = useNotice()
  async function copy() {
    await navigator.clipboard.writeText(text)
    setCopied(true)
    setTimeout(() => setCopied(false), 2000)
  }
  return (
    <IconButton
      icon={isCopied ? "check" : "copy"}
      label={isCopied ? "Copied" : "Copy"}
      onClick={() => copy().catch(() => notify("The browser does not allow copying here."))}
    />
  )
}
