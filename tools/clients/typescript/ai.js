/**
 * Stores the chats of the AI SDK's `useChat`: `respond` in the route, and `StarciteChatTransport`
 * in the page.
 */
/** @typedef {import("./ai-entries.js").MessageDetails} MessageDetails */
/** @typedef {import("./ai-transport.js").ChatState} ChatState */
/**
 * @template {import("ai").UIMessage} [Message=import("ai").UIMessage]
 * @typedef {import("./ai-versions.js").MessageVersion<Message>} MessageVersion
 */
export { addMessage, forkAtMessage, loadMessages, updateMessage } from "./ai-backend.js"
export { redactMessage } from "./ai-redaction.js"
export { respond } from "./ai-route.js"
export { StarciteChatTransport } from "./ai-transport.js"
export { listVersions } from "./ai-versions.js"
