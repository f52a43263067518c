export type MessageDetails = import("./ai-entries.js").MessageDetails;
export type ChatState = import("./ai-transport.js").ChatState;
/**
 * Stores the chats of the AI SDK's `useChat`: `respond` in the route, and `StarciteChatTransport`
 * in the page.
 */
/** @typedef {import("./ai-entries.js").MessageDetails} MessageDetails */
/** @typedef {import("./ai-transport.js").ChatState} ChatState */
export { addMessage, loadMessages } from "./ai-backend.js";
export { redactMessage } from "./ai-redaction.js";
export { respond } from "./ai-route.js";
export { StarciteChatTransport } from "./ai-transport.js";
