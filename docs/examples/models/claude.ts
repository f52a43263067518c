// Streams an answer from Anthropic's Messages API into a session.
import Anthropic from "@anthropic-ai/sdk"
import { Starcite } from "starcite"

const anthropic = new Anthropic()
const chat = await new Starcite("http://127.0.0.1:4000").open("ses_sky")
await chat.append("message", { text: "Why is the sky blue?" })
await chat.run(run => run.pipe(answer(run.signal)))

async function* answer(signal: AbortSignal) {
  const request = { model: "claude-haiku-5-5", max_tokens: 4096, messages: await chat.turns() }
  for await (const event of await anthropic.messages.create({ ...request, stream: true }, { signal })) {
    if (event.type === "content_block_delta" && event.delta.type === "text_delta") yield event.delta.text
  }
}
