// What OpenAI and Anthropic answer, as far as the manual's examples ask for it. An answer counts words, one in PAUSE ms.
import { createServer } from 'node:http'

const [words, pause] = [Number(process.env.WORDS ?? 12), Number(process.env.PAUSE ?? 80)]
/** The requests so far, and how many of them the client has left. */
const [requests, seen] = [[], { aborted: 0 }]
/** `GET /pace/slow` stretches the pauses after the second word to a second, until `GET /pace/usual`. */
let isSlow = false
/** After `GET /pace/failing`, an answer reports a failure after its second word. */
let isFailing = false

const formats = {
  '/v1/responses': {
    start: [
      { type: 'response.created', response: { id: 'resp_1', created_at: 0, model: 'gpt', output: [] } },
      { type: 'response.output_item.added', output_index: 0, item: { type: 'message', id: 'msg_1', role: 'assistant', content: [] } },
    ],
    word: delta => ({ type: 'response.output_text.delta', item_id: 'msg_1', output_index: 0, content_index: 0, delta }),
    failure: { type: 'response.failed', response: { id: 'resp_1', status: 'failed', error: { code: 'server_error', message: 'The model broke' } } },
    end: [
      { type: 'response.output_item.done', output_index: 0, item: { type: 'message', id: 'msg_1', role: 'assistant', content: [] } },
      { type: 'response.completed', response: { id: 'resp_1', status: 'completed', output: [], usage: { input_tokens: 1, output_tokens: 1 } } },
    ],
  },
  '/v1/chat/completions': {
    start: [{ choices: [{ index: 0, delta: { role: 'assistant', content: '' } }] }],
    word: content => ({ choices: [{ index: 0, delta: { content } }] }),
    failure: { error: { type: 'server_error', message: 'The model broke' } },
    end: [{ choices: [{ index: 0, delta: {}, finish_reason: 'stop' }] }, '[DONE]'],
  },
  '/v1/messages': {
    start: [
      { type: 'message_start', message: { id: 'msg_1', type: 'message', role: 'assistant', content: [], usage: { input_tokens: 1, output_tokens: 1 } } },
      { type: 'content_block_start', index: 0, content_block: { type: 'text', text: '' } },
    ],
    word: text => ({ type: 'content_block_delta', index: 0, delta: { type: 'text_delta', text } }),
    failure: { type: 'error', error: { type: 'overloaded_error', message: 'The model broke' } },
    end: [
      { type: 'content_block_stop', index: 0 },
      { type: 'message_delta', delta: { stop_reason: 'end_turn' }, usage: { output_tokens: 1 } },
      { type: 'message_stop' },
    ],
  },
}

createServer(async (request, response) => {
  const json = { 'content-type': 'application/json; charset=utf-8' }
  if (request.url.startsWith('/pace/')) [isSlow, isFailing] = [request.url === '/pace/slow', request.url === '/pace/failing']
  if (request.method === 'GET') return response.writeHead(200, json).end(JSON.stringify({ ...seen, requests }))
  let text = ''
  for await (const part of request) text += part
  const body = JSON.parse(text)
  requests.push(body)
  const [format, wait] = [formats[request.url], (ms = pause) => new Promise(resolve => setTimeout(resolve, ms))]
  response.on('close', () => (seen.aborted += response.writableFinished ? 0 : 1))
  response.writeHead(200, { 'content-type': 'text/event-stream' })
  let sequence_number = 0
  const send = event => {
    const data = typeof event === 'string' ? event : JSON.stringify({ ...event, sequence_number: sequence_number++ })
    response.write(`event: ${event.type}\ndata: ${data}\n\n`)
  }
  format.start.forEach(send)
  for (let word = 1; word <= (isFailing ? 2 : words) && !response.destroyed; word++) {
    await wait(isSlow && word > 2 ? 1000 : pause)
    send(format.word(`${word} `))
  }
  if (isFailing) send(format.failure)
  else format.end.forEach(send)
  response.end()
}).listen(Number(process.env.PROVIDER_PORT ?? 0), '127.0.0.1', function () {
  console.log(this.address().port)
})
