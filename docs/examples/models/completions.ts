// Streams an answer from OpenAI's Chat Completions API into a session.
import OpenAI from "openai"
import { Starcite } from "starcite"

const openai = new OpenAI()
const chat = await new Starcite("http://127.0.0.1:4000").open("ses_sky")
await chat.append("message", { text: "Why is the sky blue?" })
await chat.run(run => run.pipe(answer(run.signal)))

async function* answer(signal: AbortSignal) {
  const messages = await chat.turns()
  const stream = await openai.chat.completions.create({ model: "gpt-6-luna", messages, stream: true }, { signal })
  for await (const part of stream) yield part.choices[0]?.delta.content
}
