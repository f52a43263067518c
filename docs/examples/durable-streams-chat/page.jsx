import { useChat } from '@ai-sdk/react'
import { createDurableChatTransport } from '@durable-streams/aisdk-transport'
import { createRoot } from 'react-dom/client'

const messages = await fetch(`${LOG}/v1/sessions/chat/events?types=message&view=payload&last=100`)
const { events } = await messages.json()
const last = events.at(-1)
const transport = createDurableChatTransport({ api: '/api/chat', reconnectApi: `/api/answers/${last?.id}` })

function Chat() {
  const chat = useChat({ id: 'chat', messages: events, resume: last?.role === 'user', transport })
  const text = message => message.parts.map(part => part.text ?? '').join('')
  // For the browser's console.
  Object.assign(window, { chat, texts: chat.messages.map(text) })
  return (
    <main>
      {chat.messages.map(message => <p key={message.id}>{message.role}: {text(message)}</p>)}
      <button onClick={() => chat.sendMessage({ text: 'Count!' })}>Send</button>
    </main>
  )
}

createRoot(document.getElementById('root')).render(<Chat />)
