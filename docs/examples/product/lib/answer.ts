import { convertToModelMessages, isStepCount, streamText, toUIMessageStream } from "ai"
import { respond } from "starcite/ai"
import { model } from "./model.ts"
import { asUser } from "./starcite.ts"
import { ensureTitle } from "./title.ts"
import { tools } from "./tools.ts"

type Host = { waitUntil: (work: Promise<void>) => void; timeoutMs: number }

export function answer(request: Request, user: string, { waitUntil, timeoutMs }: Host) {
  return respond(
    asUser(user),
    request,
    async ({ messages, abortSignal, addUsage, session }) => {
      await ensureTitle(session, messages)
      const { stream } = streamText({
        model,
        messages: await convertToModelMessages(messages),
        abortSignal: withTimeout(abortSignal, timeoutMs),
        tools,
        toolApproval: { book: "user-approval" },
        stopWhen: isStepCount(5),
        onStepEnd: step => addUsage(step.usage),
      })
      return toUIMessageStream({ stream, sendSources: true })
    },
    { waitUntil },
  )
}

function withTimeout(signal: AbortSignal, ms: number) {
  const timeout = AbortSignal.timeout(ms)
  // Without a listener, Node 20 can garbage-collect the timeout before it fires.
  timeout.addEventListener("abort", () => {})
  return AbortSignal.any([signal, timeout])
}
