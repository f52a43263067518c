// A stand-in model that counts to 100, ten words a second. Export a provider's model instead.
import { MockLanguageModelV3, simulateReadableStream } from 'ai/test'

export const model = new MockLanguageModelV3({
  doStream: async () => {
    const word = (_, n) => ({ type: 'text-delta', id: '1', delta: `${n + 1} ` })
    const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } }
    const chunks = [
      { type: 'text-start', id: '1' },
      ...Array.from({ length: 100 }, word),
      { type: 'text-end', id: '1' },
      { type: 'finish', finishReason: { unified: 'stop' }, usage },
    ]
    return { stream: simulateReadableStream({ chunks, chunkDelayInMs: 100 }) }
  },
})
