// LangGraph's public suite, which needs Vitest. langgraph.test.js runs it.
import { randomUUID } from "node:crypto"
import { deltaChannelHistoryTests, validate } from "@langchain/langgraph-checkpoint-validation"
import { StarciteSaver } from "../src/stores/langgraph.js"
import { Starcite } from "../starcite.js"

const starcite = new Starcite(process.env.SUITE_URL, { token: process.env.SUITE_TOKEN })
const initializer = {
  checkpointerName: "StarciteSaver",
  createCheckpointer: () => new StarciteSaver(starcite, { prefix: randomUUID() }),
  beforeAllTimeout: 0,
}
validate(initializer)
deltaChannelHistoryTests(initializer)
