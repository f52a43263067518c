// Streams an answer from the AI SDK's `streamText` into a session.
import { openai } from "@ai-sdk/openai"
import { streamText } from "ai"
import { Starcite } from "starcite"

const chat = await new Starcite("http://127.0.0.1:4000").open("ses_sky")
await chat.append("message", { text: "Why is the sky blue?" })
await chat.run(run => run.pipe(answer(run.signal)))

async function* answer(abortSignal: AbortSignal) {
  const { stream } = streamText({ model: openai("gpt-6-luna"), messages: await chat.turns(), abortSignal })
  // `textStream` would end silently after a failure.
  for await (const part of stream) {
    if (part.type === "text-delta") yield part.text
    if (part.type === "error") throw part.error
    if (part.type === "finish" && part.finishReason === "error") throw new Error("The model failed")
  }
}
