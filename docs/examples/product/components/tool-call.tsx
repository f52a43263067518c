import type { UseChatHelpers } from "@ai-sdk/react"
import { getToolName, type DynamicToolUIPart, type ToolUIPart, type UIMessage } from "ai"

type Props = { chat: UseChatHelpers<UIMessage>; part: ToolUIPart | DynamicToolUIPart }

export function ToolCall({ chat, part }: Props) {
  return (
    <div className="tool">
      <code>{getToolName(part)}</code> <Progress chat={chat} part={part} />
    </div>
  )
}

function Progress({ chat, part }: Props) {
  const tool = getToolName(part)
  if (part.state === "approval-requested") {
    const decide = (approved: boolean) =>
      chat.addToolApprovalResponse({ id: part.approval.id, approved })
    return (
      <>
        <span>Run it with {JSON.stringify(part.input)}?</span>
        <div>
          <button onClick={() => decide(false)}>Deny</button>
          <button className="primary" onClick={() => decide(true)}>
            Approve
          </button>
        </div>
      </>
    )
  }
  if (part.state === "input-available" && tool === "timeZone") {
    function send() {
      const output = Intl.DateTimeFormat().resolvedOptions().timeZone
      chat.addToolOutput({ tool, toolCallId: part.toolCallId, output })
    }
    return (
      <button className="primary" onClick={send}>
        Send my time zone
      </button>
    )
  }
  if (part.state === "output-available") {
    const { output } = part
    return (
      <details>
        <summary>Result</summary>
        <pre>{typeof output === "string" ? output : JSON.stringify(output, null, 2)}</pre>
      </details>
    )
  }
  if (part.state === "output-error") {
    return (
      <details>
        <summary>Not completed</summary>
        <pre>{part.errorText}</pre>
      </details>
    )
  }
  if (part.state === "approval-responded" && chat.status !== "streaming") {
    return <span>{part.approval.approved ? "Approved" : "Denied"}, not sent yet</span>
  }
  return <span>{part.approval?.approved === false ? "Denied" : "Running"}</span>
}
