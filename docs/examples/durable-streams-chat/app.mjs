// The backend of a chat app. The AI SDK's Durable Streams transport writes each answer to its own
// stream.
import { createServer } from 'node:http'
import { toDurableStreamResponse } from '@durable-streams/aisdk-transport'
import { convertToModelMessages, generateId, streamText } from 'ai'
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

const post = (path, body) =>
  fetch(`${log}/v1/sessions${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  })
const keep = message => post('/chat/append', { type: 'message', payload: message, idempotency_key: message.id })
// The path names the question, so the app does not have to track the answer in progress.
const answerTo = message => `${log}/v1/stream/answers/${message.id}`

async function answer({ messages }) {
  const question = messages.at(-1)
  await keep(question)
  const result = streamText({ model, messages: await convertToModelMessages(messages) })
  const source = result.toUIMessageStream({
    originalMessages: messages,
    generateMessageId: generateId,
    onFinish: ({ responseMessage }) => keep(responseMessage),
  })
  return toDurableStreamResponse({ source, stream: { writeUrl: answerTo(question) } })
}

// A closed stream counts too: the answer may have ended since the page read the messages.
async function resume(questionId) {
  const streamUrl = answerTo({ id: questionId })
  const stream = await fetch(streamUrl, { method: 'HEAD' })
  return stream.ok ? Response.json({ streamUrl }) : new Response(null, { status: 204 })
}

const server = createServer(async (request, response) => {
  if (request.url === '/') {
    response.setHeader('content-type', 'text/html')
    return response.end(page)
  }
  const body = []
  for await (const part of request) body.push(part)
  const reply = request.method === 'POST'
    ? await answer(JSON.parse(Buffer.concat(body)))
    : await resume(request.url.split('/').at(-1))
  response.writeHead(reply.status, Object.fromEntries(reply.headers))
  response.end(await reply.text())
})
await post('', { id: 'chat' })
server.listen(process.env.PORT ?? 3000, '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${server.address().port}/`)
})
