// A stand-in model. It calls the tool that a question names, and otherwise repeats its input.
import { MockLanguageModelV4, simulateReadableStream } from "ai/test"

type Result = Awaited<ReturnType<MockLanguageModelV4["doStream"]>>
type Chunk = Result["stream"] extends ReadableStream<infer Part> ? Part : never

const usage = {
  inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 1, text: 1, reasoning: 0 },
}

const MARKDOWN = `### Three days in Oslo

| Day | Plan |
| --- | --- |
| Friday | Walk on the roof of the **opera house** |
| Saturday | Take a ferry to the islands |

1. Pack a raincoat.
2. Check the \`forecast\`:

\`\`\`js
const forecast = await weather({ city: "Oslo" })
\`\`\``

const RESEARCH: Chunk[] = [
  { type: "reasoning-start", id: "0" },
  { type: "reasoning-delta", id: "0", delta: "A weekend fits into a table." },
  { type: "reasoning-end", id: "0" },
  { type: "source", sourceType: "url", id: "0", url: "https://example.com/oslo", title: "Oslo" },
]

function reply(parts: Chunk[], unified: "stop" | "tool-calls") {
  const chunks: Chunk[] = [
    ...parts,
    { type: "finish", finishReason: { unified, raw: unified }, usage },
  ]
  return { stream: simulateReadableStream({ chunks, chunkDelayInMs: 100 }) }
}

function say(text: string, before: Chunk[] = []) {
  const deltas = text.split(/(?= )/).map((delta): Chunk => ({ type: "text-delta", id: "1", delta }))
  const parts: Chunk[] = [{ type: "text-start", id: "1" }, ...deltas, { type: "text-end", id: "1" }]
  return reply([...before, ...parts], "stop")
}

export const model: MockLanguageModelV4 = new MockLanguageModelV4({
  async doStream({ prompt, tools }) {
    const { role, content } = prompt.filter(message => message.role !== "system").at(-1)!
    if (role === "tool") return say("The tool call is complete.")

    const text = content
      .map(part => (part.type === "text" ? part.text : `[${part.type}]`))
      .join(" ")
    const tool = tools?.find(({ name }) => text.includes(name))
    if (tool) {
      const call = {
        toolCallId: crypto.randomUUID(),
        toolName: tool.name,
        input: '{"city": "Oslo"}',
      }
      return reply([{ type: "tool-call", ...call }], "tool-calls")
    }
    if (text.includes("Markdown")) return say(MARKDOWN, RESEARCH)
    return say(`Answer ${model.doStreamCalls.length} to: ${text}`)
  },
})
