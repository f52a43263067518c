/**
 * Connects a chat of `@ai-sdk/svelte` to its stored chat.
 *
 * @import { UIMessage } from "ai"
 * @import { Readable } from "svelte/store"
 * @import { ChatHelpers, ChatState, StarciteChatTransport } from "./transport.js"
 */
import { onMount } from "svelte"
import { readable, toStore } from "svelte/store"

/**
 * Keeps the chat's messages equal to the stored chat while the component is mounted, and returns the
 * transport's state as a store.
 *
 * @template {UIMessage} Message
 * @param {ChatHelpers<Message> & { stop: () => Promise<void> }} chat
 * @param {StarciteChatTransport<Message>} transport
 * @returns {Readable<ChatState<Message>>}
 */
export function useStoredChat(chat, transport) {
  onMount(() => {
    const disconnect = transport.connect(chat)
    let isMounted = true
    // The transport learns in this way what the page has changed without a request.
    const reconnect = () => queueMicrotask(() => isMounted && transport.connect(chat))
    const unsubscribe = toStore(() => "messages" in chat && Object.values(chat.messages)).subscribe(
      reconnect,
    )
    return () => {
      isMounted = false
      unsubscribe()
      disconnect()
      // A disconnected chat only leaves the stream, and the model continues.
      void chat.stop()
    }
  })
  return readable(transport.getState(), set => {
    set(transport.getState())
    return transport.subscribe(() => set(transport.getState()))
  })
}
