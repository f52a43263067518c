// Mounts the page of use-chat.md, as an app's framework would.
import { createRoot } from 'react-dom/client'
import App from './app.tsx'

createRoot(document.body).render(<App chatId="chat" onSignOut={() => {}} />)
