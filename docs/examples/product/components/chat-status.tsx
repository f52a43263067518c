import type { UseChatHelpers } from "@ai-sdk/react"
import {
  lastAssistantMessageIsCompleteWithApprovalResponses as hasApprovals,
  lastAssistantMessageIsCompleteWithToolCalls as hasOutputs,
  type UIMessage,
} from "ai"
import { useEffect, useState } from "react"
import type { ChatState } from "starcite/ai"
import { explain } from "./explain.ts"
import { useIsOutage } from "./outage.ts"

const STALL_MS = 8000

/** Whether the messages have not changed for a while, although an answer is due. */
function useIsStalled(isAnswerDue: boolean, messages: UIMessage[]) {
  const [stalled, setStalled] = useState<UIMessage[]>()
  useEffect(() => {
    if (!isAnswerDue) return
    const timer = setTimeout(() => setStalled(messages), STALL_MS)
    return () => clearTimeout(timer)
  }, [isAnswerDue, messages])
  return isAnswerDue && stalled === messages
}

type Props = { chat: UseChatHelpers<UIMessage>; stored: ChatState; isBusy: boolean }

/** Says below the messages why the chat does not go on. */
export function ChatStatus({ chat, stored: { isLoaded, lastStatus, queued }, isBusy }: Props) {
  const isAnswerDue = isBusy || lastStatus === "streaming"
  const isOutage = useIsOutage()
  const isStalled = useIsStalled(isAnswerDue && !isOutage, chat.messages)
  // An error ends with the outage. What was not sent still says so.
  const { clearError } = chat
  useEffect(() => (isOutage ? clearError : undefined), [isOutage, clearError])
  const isIncomplete = !isBusy && (lastStatus === "failed" || lastStatus === "lost")
  const problem = chat.error ? explain(chat.error) : isIncomplete && "The answer is incomplete."
  // The answer has reached its step limit, or the user's responses did not reach the route.
  const canContinue = isLoaded && !isAnswerDue && (hasApprovals(chat) || hasOutputs(chat))
  return (
    <>
      {(isBusy || (!isLoaded && isOutage)) && <div className="thinking" />}
      {isStalled && (
        <p role="status" className="hint">
          This is taking longer than usual. If the answer has failed, the chat goes on within half a
          minute.
        </p>
      )}
      {problem && <div role="alert">{problem}</div>}
      {canContinue && <button onClick={() => chat.sendMessage()}>Continue</button>}
      {isLoaded && !isAnswerDue && queued.length > 0 && (
        <p className="hint">Your queued messages wait until you respond, or send another one.</p>
      )}
    </>
  )
}
