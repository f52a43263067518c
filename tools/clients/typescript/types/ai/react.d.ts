// Do not edit: `npm run types` generates this file from src/ai/react.js.
import type { UIMessage } from "ai";
import type { ChatHelpers, ChatState, StarciteChatTransport } from "./transport.js";
/**
 * Keeps the hook's messages equal to the stored chat, and returns the transport's state as React
 * state. React Compiler would cache a value that a component reads from the transport itself.
 *
 * @template {UIMessage} Message
 * @param {ChatHelpers<Message>} chat @param {StarciteChatTransport<Message>} transport
 * @returns {ChatState<Message>}
 */
export declare function useStoredChat<Message extends UIMessage>(chat: ChatHelpers<Message>, transport: StarciteChatTransport<Message>): ChatState<Message>;
