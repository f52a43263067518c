import { convertToModelMessages, streamText } from "ai"
import { respond } from "starcite/ai"
import { asUser } from "./auth.ts"
import { model } from "./model.ts"

type Host = { waitUntil: (work: Promise<void>) => void; timeoutMs: number }

function withTimeout(signal: AbortSignal, ms: number) {
  const timeout = AbortSignal.timeout(ms)
  // Without a listener, Node 20 can garbage-collect the timeout before it fires.
  timeout.addEventListener("abort", () => {})
  return AbortSignal.any([signal, timeout])
}

export const chatOnHost = (request: Request, user: string, { waitUntil, timeoutMs }: Host) =>
  respond(
    asUser(user),
    request,
    async ({ messages, abortSignal }) =>
      streamText({
        model,
        messages: await convertToModelMessages(messages),
        abortSignal: withTimeout(abortSignal, timeoutMs),
      }),
    { waitUntil },
  )
