import type { FileUIPart } from "ai"
import { Icon } from "./icon.tsx"

export function Attachment({ part }: { part: FileUIPart }) {
  if (part.mediaType.startsWith("image/")) return <img src={part.url} alt={part.filename} />
  return (
    <a className="file" href={part.url} download={part.filename}>
      <Icon name="attach" />
      {part.filename}
    </a>
  )
}
