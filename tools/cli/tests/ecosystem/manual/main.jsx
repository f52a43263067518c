// Mounts the page of use-chat.md, as an app's framework would.
import { createRoot } from 'react-dom/client'
import Chat from './page.tsx'

createRoot(document.body).render(<Chat />)
