import { convertToModelMessages, isStepCount, streamText, toUIMessageStream } from "ai"
import { respond } from "starcite/ai"
import { model } from "./model.ts"
import { asUser } from "./starcite.ts"
import { ensureTitle } from "./title.ts"
import { tools } from "./tools.ts"

type Host = { waitUntil: (work: Promise<void>) => void; timeoutMs: number }

export function answer(request: Request, user: string, { waitUntil, timeoutMs }: Host) {
  return respond(
    // An answer waits for the end of a short outage.
    asUser(user, { isPatient: true }),
    request,
    async ({ messages, abortSignal, addUsage, session }) => {
      await ensureTitle(session, messages)
      const { stream } = streamText({
        model,
        messages: await convertToModelMessages(messages),
        abortSignal: AbortSignal.any([abortSignal, AbortSignal.timeout(timeoutMs)]),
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
