// The web server of the chat in use-chat.md: the page, which signs a user in, and its two routes.
import { createServer } from 'node:http'
import { readFileSync } from 'node:fs'
import { POST as chat } from './route.ts'
import { POST as token } from './token.ts'

const routes = { '/api/chat': chat, '/api/token': token }

const server = createServer(async (request, response) => {
  if (request.method === 'GET') {
    response.setHeader('content-type', 'text/html')
    response.setHeader('set-cookie', 'user=u1')
    return response.end(readFileSync('page.html'))
  }
  const body = []
  for await (const part of request) body.push(part)
  const headers = { cookie: request.headers.cookie ?? '' }
  const answer = await routes[request.url](new Request('http://app/', { method: 'POST', headers, body: Buffer.concat(body) }))
  response.writeHead(answer.status, Object.fromEntries(answer.headers))
  for await (const part of answer.body) response.write(part)
  response.end()
})
server.listen(0, '127.0.0.1', () => console.log(server.address().port))
