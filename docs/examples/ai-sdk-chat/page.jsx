import { useChat } from '@ai-sdk/react'
import { DefaultChatTransport } from 'ai'
import { createRoot } from 'react-dom/client'

const id = 'chat'
const session = `${LOG}/v1/sessions/${id}`

// The message history. Its `last_seq` is the point after which answers resume.
const page = await (await fetch(`${session}/events?types=message&view=payload&last=100`)).json()

function Chat() {
  const chat = useChat({
    id,
    messages: page.events ?? [],
    resume: true,
    transport: new DefaultChatTransport({
      prepareReconnectToStreamRequest: () => ({
        api: `${session}/runs/current/stream?since=${page.last_seq ?? 0}`,
      }),
    }),
  })
  const stop = async () => {
    await fetch(`${session}/runs/current/stop`, { method: 'POST' })
    chat.stop()
  }
  const text = message => message.parts.map(part => part.text ?? '').join('')
  // For the browser's console.
  Object.assign(window, { chat, stop, texts: chat.messages.map(text) })
  return (
    <main>
      {chat.messages.map(message => <p key={message.id}>{message.role}: {text(message)}</p>)}
      <button onClick={() => chat.sendMessage({ text: 'Count!' })}>Send</button>
      <button onClick={stop}>Stop</button>
    </main>
  )
}

createRoot(document.getElementById('root')).render(<Chat />)
