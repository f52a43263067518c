// The server of an app with a chat: asks a model, and keeps all messages and answers in a session.
import { createServer } from 'node:http'
import { readFileSync } from 'node:fs'
import { convertToModelMessages, createUIMessageStreamResponse, generateId, streamText, toUIMessageStream } from 'ai'
import { MockLanguageModelV4 as Model, simulateReadableStream } from 'ai/test'

const [log, pageFile, words] = process.argv.slice(2)
let aborted = 0
// The model waits in the middle of an answer until the test lets it go on: a busy machine loads pages slowly.
let goOn

// A model that counts, ten words a second.
const model = new Model({
  doStream: async ({ abortSignal }) => {
    abortSignal?.addEventListener('abort', () => aborted++)
    const released = new Promise(resolve => (goOn = resolve))
    abortSignal?.addEventListener('abort', goOn)
    const hold = new TransformStream({
      async transform(chunk, rest) {
        if (chunk.delta === '10 ') await released
        rest.enqueue(chunk)
      },
    })
    const deltas = Array.from({ length: Number(words) }, (_, n) => ({ type: 'text-delta', id: '1', delta: `${n + 1} ` }))
    const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } }
    const finish = { type: 'finish', finishReason: { unified: 'stop', raw: 'stop' }, usage }
    const chunks = [{ type: 'text-start', id: '1' }, ...deltas, { type: 'text-end', id: '1' }, finish]
    return { stream: simulateReadableStream({ chunks, chunkDelayInMs: 100 }).pipeThrough(hold) }
  },
})

const json = { 'content-type': 'application/json' }
const post = (path, body, options) =>
  fetch(`${log}/v1/sessions${path}`, { method: 'POST', headers: json, body: JSON.stringify(body), ...options })
const keep = (id, message) => post(`/${id}/append`, { type: 'message', payload: message, idempotency_key: message.id })

// Pipes an answer into the run. If the connection breaks, all of it is sent again: the session skips what it has.
async function pipe(id, run, stream) {
  const [reader, chunks, waiting] = [stream.getReader(), [], new Set()]
  let isOver = false
  const read = async () => {
    for (let next; !(next = await reader.read()).done; waiting.forEach(wake => wake())) chunks.push(next.value)
    isOver = true
    waiting.forEach(wake => wake())
  }
  read()
  for (;;) {
    const body = new ReadableStream({
      async start(upload) {
        const encoder = new TextEncoder()
        for (let n = 0; n < chunks.length || !isOver; ) {
          if (n < chunks.length) upload.enqueue(encoder.encode(chunks[n++]))
          else await new Promise(wake => waiting.add(wake))
        }
        upload.close()
      },
    })
    const headers = { 'content-type': 'text/event-stream' }
    const target = `/${id}/append?run=${run}&producer_id=answer`
    const answer = await post(target, null, { headers, body, duplex: 'half' }).catch(() => null)
    if (answer && answer.status < 500) return answer
    await new Promise(resolve => setTimeout(resolve, 200))
  }
}

async function chat(request) {
  const { id, messages } = await request.json()
  await post('', { id })
  await keep(id, messages.at(-1))
  const { run } = await (await post(`/${id}/runs`, { takeover: true })).json()
  const stop = new AbortController()
  const result = streamText({ model, messages: await convertToModelMessages(messages), abortSignal: stop.signal })
  let whole
  return createUIMessageStreamResponse({
    stream: toUIMessageStream({
      stream: result.stream,
      originalMessages: messages,
      generateMessageId: generateId,
      onFinish: ({ responseMessage }) => (whole = responseMessage),
    }),
    async consumeSseStream({ stream }) {
      const answer = await pipe(id, run, stream)
      const { stop: isStopped } = await answer.json()
      if (!answer.ok || isStopped) stop.abort()
      if (whole) await keep(id, whole)
      if (answer.ok) await post(`/${id}/runs/${run}/end`, { status: isStopped ? 'stopped' : 'done' })
    },
  })
}

const server = createServer(async (request, response) => {
  if (request.url === '/aborted') return response.end(String(aborted))
  if (request.url === '/go-on') return response.end(goOn())
  if (request.method === 'GET') {
    response.setHeader('content-type', 'text/html')
    return response.end(readFileSync(pageFile))
  }
  const body = []
  for await (const part of request) body.push(part)
  const answer = await chat(new Request('http://app/', { method: 'POST', body: Buffer.concat(body) }))
  response.writeHead(answer.status, Object.fromEntries(answer.headers))
  for await (const part of answer.body) response.write(part)
  response.end()
})
server.listen(0, '127.0.0.1', () => console.log(server.address().port))
