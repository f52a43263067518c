// A scripted model and its tools. The text of the last question selects the script.
import { tool } from "ai"
import { MockLanguageModelV4 } from "ai/test"
import { z } from "zod"

/** What happened in one chat, and the gate at which its answers wait for the test. */
export class Script {
  prompts = []
  booked = []
  aborted = 0
  #permits = 0
  #wake = () => {}

  /** Lets one answer pass the gate. */
  release() {
    this.#permits++
    this.#wake()
  }

  async #pass(signal) {
    signal.addEventListener("abort", () => (this.aborted++, this.#wake()))
    while (this.#permits === 0 && !signal.aborted) await new Promise(wake => (this.#wake = wake))
    signal.throwIfAborted()
    this.#permits--
  }

  tools = {
    weather: tool({
      inputSchema: z.object({ city: z.string() }),
      execute: ({ city }) => `Rain in ${city}`,
    }),
    locate: tool({ inputSchema: z.object({}) }),
    wait: tool({
      inputSchema: z.object({}),
      execute: (_, { abortSignal }) => this.#pass(abortSignal),
    }),
    book: tool({
      inputSchema: z.object({ city: z.string() }),
      execute: ({ city }) => (this.booked.push(city), `Booked ${city}`),
    }),
  }

  model = new MockLanguageModelV4({
    doStream: async ({ prompt, abortSignal }) => {
      this.prompts.push(prompt)
      return { stream: ReadableStream.from(this.#step(prompt, abortSignal)) }
    },
  })

  async *#step(prompt, signal) {
    const index = prompt.findLastIndex(({ role }) => role === "user")
    const question = prompt[index].content.find(({ type }) => type === "text").text
    const step = prompt.slice(index).filter(({ role }) => role === "assistant").length
    const calls = (CALLS[question]?.[step] ?? []).map(([toolName, input], place) => {
      const toolCallId = `call-${index}-${step}-${place}`
      return { type: "tool-call", toolCallId, toolName, input: JSON.stringify(input) }
    })
    if (question === "Draw") {
      const providerMetadata = { mock: { signature: "signed" } }
      yield { type: "reasoning-start", id: "r" }
      for (const delta of ["A ", "dot"]) yield { type: "reasoning-delta", id: "r", delta }
      yield { type: "reasoning-end", id: "r", providerMetadata }
      yield { type: "file", mediaType: "image/png", data: { type: "data", data: "AAAA" } }
    }
    if (calls.length === 0) {
      const text = delta => ({ type: "text-delta", id: "t", delta })
      yield { type: "text-start", id: "t" }
      if (["Count", "Book", "Draw", "Fail"].includes(question)) {
        yield* ["1 ", "2 "].map(text)
        await this.#pass(signal)
        if (question === "Fail") return yield { type: "error", error: new Error("Overloaded") }
        yield* ["3 ", "4"].map(text)
      } else yield text(`Answer ${this.prompts.length}`)
      yield { type: "text-end", id: "t" }
    }
    yield* calls
    const finishReason = { unified: calls.length === 0 ? "stop" : "tool-calls" }
    yield {
      type: "finish",
      finishReason,
      usage: { inputTokens: { total: 11 }, outputTokens: { total: 7 } },
    }
  }
}

/** The tool calls in each step of the answer to a question. */
const CALLS = {
  Weather: [
    [
      ["weather", { city: "Rome" }],
      ["weather", { city: "Bern" }],
      ["locate", {}],
    ],
    [["locate", {}]],
    [["weather", { city: "Oslo" }]],
  ],
  Book: [
    [
      ["book", { city: "Oslo" }],
      ["book", { city: "Rome" }],
    ],
    [["book", { city: "Bern" }]],
  ],
  Locate: [[["locate", {}]]],
  Travel: [
    [
      ["locate", {}],
      ["book", { city: "Oslo" }],
    ],
  ],
  Wait: [[["wait", {}]]],
}
