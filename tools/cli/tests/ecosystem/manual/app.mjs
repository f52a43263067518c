// The web server of the chat in use-chat.md: the page, and the route that answers.
import { createServer } from 'node:http'
import { readFileSync } from 'node:fs'
import { POST } from './route.ts'

const server = createServer(async (request, response) => {
  if (request.method === 'GET') {
    response.setHeader('content-type', 'text/html')
    return response.end(readFileSync('page.html'))
  }
  const body = []
  for await (const part of request) body.push(part)
  const answer = await POST(new Request('http://app/', { method: 'POST', body: Buffer.concat(body) }))
  response.writeHead(answer.status, Object.fromEntries(answer.headers))
  for await (const part of answer.body) response.write(part)
  response.end()
})
server.listen(0, '127.0.0.1', () => console.log(server.address().port))
