// Replaces the example's model. Each answer pauses at its tenth word until the test creates the
// file `go-on`, because a busy machine loads pages slowly. Each abort adds a line to `aborted`.
import { appendFileSync, existsSync, rmSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { MockLanguageModelV4, simulateReadableStream } from 'ai/test'

export const model = new MockLanguageModelV4({
  doStream: async ({ abortSignal }) => {
    abortSignal.addEventListener('abort', () => appendFileSync('aborted', 'aborted\n'))
    const pause = new TransformStream({
      async transform(chunk, rest) {
        if (chunk.delta === '10 ') {
          while (!existsSync('go-on') && !abortSignal.aborted) await setTimeout(20)
          rmSync('go-on', { force: true })
        }
        rest.enqueue(chunk)
      },
    })
    const word = (_, n) => ({ type: 'text-delta', id: '1', delta: `${n + 1} ` })
    const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } }
    const chunks = [
      { type: 'text-start', id: '1' },
      ...Array.from({ length: 25 }, word),
      { type: 'text-end', id: '1' },
      { type: 'finish', finishReason: { unified: 'stop', raw: 'stop' }, usage },
    ]
    return { stream: simulateReadableStream({ chunks, chunkDelayInMs: 100 }).pipeThrough(pause) }
  },
})
