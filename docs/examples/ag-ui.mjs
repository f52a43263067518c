// Reads a run of AG-UI events with the TanStack AI and AG-UI clients, and prints both texts.
// The argument is the URL of the run's stream.
import { HttpAgent } from '@ag-ui/client'
import { fetchServerSentEvents } from '@tanstack/ai-client'

const answer = process.argv[2]

// Reports each connection. A client that connects after the run has ended gets nothing.
async function announced(url, options) {
  const response = await fetch(url, options)
  console.log('open')
  return response
}

async function withTanStack() {
  let text = ''
  const events = fetchServerSentEvents(answer, { fetchClient: announced }).joinRun('1', new AbortController().signal)
  for await (const event of events) if (event.type === 'TEXT_MESSAGE_CONTENT') text += event.delta
  return text
}

// This client always sends a POST, so its `fetch` is replaced by a GET.
async function withAgUi() {
  const agent = new HttpAgent({ url: answer, fetch: url => announced(url) })
  const { newMessages } = await agent.runAgent()
  return newMessages.map(message => message.content).join()
}

console.log(JSON.stringify(await Promise.all([withTanStack(), withAgUi()])))
