// The backend of a chat app. It calls a model, and stores messages and answers in a session.
import { createServer } from 'node:http'
import { convertToModelMessages, createUIMessageStreamResponse, generateId, streamText, toUIMessageStream } from 'ai'
import { buildSync } from 'esbuild'
import { model } from './model.mjs'

const log = process.env.STARCITE_URL ?? 'http://127.0.0.1:4000'

const [script] = buildSync({
  entryPoints: ['page.jsx'],
  define: { LOG: JSON.stringify(log) },
  jsx: 'automatic',
  format: 'esm',
  bundle: true,
  minify: true,
  write: false,
}).outputFiles
const page = `<!doctype html><meta charset=utf-8><div id=root></div>
<script type=module>${script.text}</script>`

const json = { 'content-type': 'application/json' }
const post = (path, body, options) =>
  fetch(`${log}/v1/sessions${path}`, { method: 'POST', headers: json, body: JSON.stringify(body), ...options })
const keep = (id, message) => post(`/${id}/append`, { type: 'message', payload: message, idempotency_key: message.id })

// Streams an answer into the run. After a broken connection, the whole answer is sent again, and
// the server skips the events that it already has.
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
  if (request.method === 'GET') {
    response.setHeader('content-type', 'text/html')
    return response.end(page)
  }
  const body = []
  for await (const part of request) body.push(part)
  const answer = await chat(new Request('http://app/', { method: 'POST', body: Buffer.concat(body) }))
  response.writeHead(answer.status, Object.fromEntries(answer.headers))
  for await (const part of answer.body) response.write(part)
  response.end()
})
server.listen(process.env.PORT ?? 3000, '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${server.address().port}/`)
})
