// Two tabs use a chat at random while requests fail or arrive late. A model judges the outcome.
//
//   CHAT_SEEDS=500 CHAT_SEED=1000 node --test test/ai-random.test.js
//
// A seed fixes the choices, but not the timing. A failure prints what happened.
import { after, describe, test } from "node:test"
import { Scenario } from "./ai/random/scenario.js"
import { numbers, serve } from "./server.js"

const FIRST_SEED = Number(process.env.CHAT_SEED ?? 1)
const SEEDS = Number(process.env.CHAT_SEEDS ?? 24)

const server = await serve({ after })
await server.ready()

describe("two tabs keep the rules of a chat", { concurrency: 4 }, () => {
  for (const seed of numbers(SEEDS).map(n => FIRST_SEED + n)) {
    test(`seed ${seed}`, () => new Scenario(server.url, seed).run())
  }
})
