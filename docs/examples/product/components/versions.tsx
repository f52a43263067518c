import { useState } from "react"
import type { MessageDetails, StarciteChatTransport } from "starcite/ai"
import { explain } from "./explain.ts"
import { IconButton } from "./icon.tsx"
import { useNotice } from "./notices.tsx"

type Props = {
  transport: StarciteChatTransport
  messageId: string
  version: MessageDetails["version"]
  onSwitch: () => void
}

export function Versions({ transport, messageId, version: current, onSwitch }: Props) {
  const notify = useNotice()
  // During a slow switch, a message outlasts its details. Its buttons must keep the focus.
  const [last, setLast] = useState({ messageId, version: current })
  if (current && current !== last.version) setLast({ messageId, version: current })
  const version = current ?? (last.messageId === messageId && last.version)
  if (!version) return null

  async function switchBy(step: number) {
    const versions = await transport.listVersions(messageId)
    const next = versions[versions.findIndex(({ isCurrent }) => isCurrent) + step]
    if (next) await transport.switchVersion(messageId, next.id).then(onSwitch)
  }
  const move = (step: number) => switchBy(step).catch(error => notify(explain(error)))
  // A button with `disabled` would lose the focus.
  return (
    <>
      <IconButton
        icon="left"
        label="Previous"
        aria-disabled={version.number === 1}
        onClick={() => move(-1)}
      />
      <output>
        {version.number} / {version.count}
      </output>
      <IconButton
        icon="right"
        label="Next"
        aria-disabled={version.number === version.count}
        onClick={() => move(1)}
      />
    </>
  )
}
