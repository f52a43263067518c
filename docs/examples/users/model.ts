// A stand-in model that repeats the question. ../models/responses.ts has a real one.
import { setTimeout } from "node:timers/promises"
import type { ChatTurn } from "starcite"

export async function* model(turns: ChatTurn[], signal: AbortSignal) {
  for (const word of `You wrote: ${turns.at(-1)?.content}`.split(/(?= )/)) {
    await setTimeout(100, undefined, { signal })
    yield word
  }
}
