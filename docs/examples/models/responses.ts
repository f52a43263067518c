// Streams an answer from OpenAI's Responses API into a session.
import OpenAI from "openai"
import { Starcite, type ChatTurn } from "starcite"

const openai = new OpenAI()
const chat = await new Starcite("http://127.0.0.1:4000").open("ses_sky")
await chat.append("message", { text: "Why is the sky blue?" })
await chat.run(async run => run.pipe(model(await chat.turns(), run.signal)))

async function* model(input: ChatTurn[], signal: AbortSignal) {
  const stream = await openai.responses.create({ model: "gpt-6-luna", input, stream: true }, { signal })
  for await (const event of stream) {
    if (event.type === "response.output_text.delta") yield event.delta
    // OpenAI reports a failure within the stream as an event.
    if (event.type === "response.failed") throw new Error(event.response.error?.message)
    if (event.type === "error") throw new Error(event.message)
  }
}
