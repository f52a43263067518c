// Do not edit: `npm run types` generates this file from src/ai/svelte.js.
import type { UIMessage } from "ai";
import type { Readable } from "svelte/store";
import type { ChatHelpers, ChatState, StarciteChatTransport } from "./transport.js";
/**
 * Keeps the chat's messages equal to the stored chat while the component is mounted, and returns the
 * transport's state as a store.
 *
 * @template {UIMessage} Message
 * @param {ChatHelpers<Message> & { stop: () => Promise<void> }} chat
 * @param {StarciteChatTransport<Message>} transport
 * @returns {Readable<ChatState<Message>>}
 */
export declare function useStoredChat<Message extends UIMessage>(chat: ChatHelpers<Message> & {
    stop: () => Promise<void>;
}, transport: StarciteChatTransport<Message>): Readable<ChatState<Message>>;
