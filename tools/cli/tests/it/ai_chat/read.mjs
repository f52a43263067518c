// Reads a run with the clients of TanStack AI and of AG-UI, and prints the text that each got.
import { HttpAgent } from '@ag-ui/client'
import { fetchServerSentEvents } from '@tanstack/ai-client'

const answer = process.argv[2]

// The run must not end before both clients have asked for it.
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

// This client only knows POST, which an app's route answers with the stream.
async function withAgUi() {
  const agent = new HttpAgent({ url: answer, fetch: url => announced(url) })
  const { newMessages } = await agent.runAgent()
  return newMessages.map(message => message.content).join()
}

console.log(JSON.stringify(await Promise.all([withTanStack(), withAgUi()])))
