// The backend of a chat app: the route that answers, and a web server for the route and the page.
import { createServer } from 'node:http'
import { convertToModelMessages, streamText } from 'ai'
import { buildSync } from 'esbuild'
import { Starcite } from 'starcite'
import { respond } from 'starcite/ai'
import { model } from './model.mjs'

const url = process.env.STARCITE_URL ?? 'http://127.0.0.1:4000'
const starcite = new Starcite(url)

const chat = request =>
  respond(starcite, request, async ({ messages, abortSignal }) =>
    streamText({ model, messages: await convertToModelMessages(messages), abortSignal }),
  )

const [script] = buildSync({
  entryPoints: ['page.jsx'],
  define: { STARCITE_URL: JSON.stringify(url) },
  jsx: 'automatic',
  format: 'esm',
  bundle: true,
  minify: true,
  write: false,
}).outputFiles
const page = `<!doctype html><meta charset=utf-8><div id=root></div>
<script type=module>${script.text}</script>`

const server = createServer(async (request, response) => {
  if (request.method === 'GET') {
    response.setHeader('content-type', 'text/html')
    return response.end(page)
  }
  const body = []
  for await (const part of request) body.push(part)
  const result = await chat(new Request('http://app/', { method: 'POST', body: Buffer.concat(body) }))
  response.writeHead(result.status, Object.fromEntries(result.headers))
  for await (const part of result.body) response.write(part)
  response.end()
})
server.listen(process.env.PORT ?? 3000, '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${server.address().port}/`)
})
