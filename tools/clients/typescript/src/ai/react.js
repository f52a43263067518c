/**
 * Connects `useChat` to its stored chat.
 *
 * @import { UIMessage } from "ai"
 * @import { ChatHelpers, ChatState, StarciteChatTransport } from "./transport.js"
 */
import { useEffect, useSyncExternalStore } from "react"

/**
 * Keeps the hook's messages equal to the stored chat, and returns the transport's state as React
 * state. React Compiler would cache a value that a component reads from the transport itself.
 *
 * @template {UIMessage} Message
 * @param {ChatHelpers<Message>} chat @param {StarciteChatTransport<Message>} transport
 * @returns {ChatState<Message>}
 */
export function useStoredChat(chat, transport) {
  useEffect(() => transport.connect(chat))
  return useSyncExternalStore(transport.subscribe, transport.getState, transport.getState)
}
