// Do not edit: `npm run types` generates this file from src/ai/index.js.
export type MessageDetails = import("./entries.js").MessageDetails;
export type ChatState<Message extends import("ai").UIMessage = import("ai").UIMessage> = import("./transport.js").ChatState<Message>;
export type MessageVersion<Message extends import("ai").UIMessage = import("ai").UIMessage> = import("./versions.js").MessageVersion<Message>;
/**
 * Stores the chats of the AI SDK's `useChat`: `respond` in the route, and `StarciteChatTransport`
 * in the page.
 */
/** @typedef {import("./entries.js").MessageDetails} MessageDetails */
/**
 * @template {import("ai").UIMessage} [Message=import("ai").UIMessage]
 * @typedef {import("./transport.js").ChatState<Message>} ChatState
 */
/**
 * @template {import("ai").UIMessage} [Message=import("ai").UIMessage]
 * @typedef {import("./versions.js").MessageVersion<Message>} MessageVersion
 */
export { addMessage, forkAtMessage, loadMessages, updateMessage } from "./backend.js";
export { redactMessage } from "./redaction.js";
export { respond } from "./route.js";
export { StarciteChatTransport } from "./transport.js";
export { listVersions } from "./versions.js";
