/**
 * Stores the chats of the AI SDK's `useChat`: `respond` in the route, and `StarciteChatTransport`
 * in the page.
 */
export { redactMessage } from "./ai-redaction.js"
export { respond } from "./ai-route.js"
export { StarciteChatTransport } from "./ai-transport.js"
