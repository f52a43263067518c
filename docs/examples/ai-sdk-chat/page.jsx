import { useChat } from '@ai-sdk/react'
import { createRoot } from 'react-dom/client'
import { Starcite } from 'starcite'
import { StarciteChatTransport } from 'starcite/ai'
import { useStoredChat } from 'starcite/ai/react'

const transport = new StarciteChatTransport(new Starcite(STARCITE_URL), 'chat')

function Chat() {
  const chat = useChat({ id: transport.id, transport })
  const { hasOlder, lastStatus } = useStoredChat(chat, transport)
  const text = message => message.parts.map(part => part.text ?? '').join('')
  // For the browser's console.
  Object.assign(window, { chat, texts: chat.messages.map(text) })
  return (
    <main>
      {hasOlder && <button onClick={() => transport.loadOlder()}>Older</button>}
      {chat.messages.map(message => <p key={message.id}>{message.role}: {text(message)}</p>)}
      {['failed', 'lost'].includes(lastStatus) && <div>The answer is incomplete.</div>}
      {chat.error && <div role="alert">{chat.error.message}</div>}
      <button onClick={() => chat.sendMessage({ text: 'Count!' })}>Send</button>
      <button onClick={() => chat.regenerate()}>Regenerate</button>
      <button onClick={() => chat.stop()}>Stop</button>
    </main>
  )
}

createRoot(document.getElementById('root')).render(<Chat />)
