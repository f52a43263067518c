// Streams an answer from the AI SDK's `streamText` into a session.
import { openai } from "@ai-sdk/openai"
import { streamText } from "ai"
import { Starcite } from "starcite"
import { history } from "./history.ts"

const chat = await new Starcite("http://127.0.0.1:4000").open("ses_sky")
await chat.append("message", { text: "Why is the sky blue?" })
await chat.run(async run => {
  const messages = await history(chat)
  const answer = streamText({ model: openai("gpt-6-luna"), messages, abortSignal: run.signal })
  await run.pipe(answer.textStream)
  // `textStream` ends silently if the model call fails. Awaiting `finishReason` throws the error.
  await answer.finishReason
})
