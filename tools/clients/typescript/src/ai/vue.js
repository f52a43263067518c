/**
 * Connects a chat of `@ai-sdk/vue` to its stored chat.
 *
 * @import { UIMessage } from "ai"
 * @import { ShallowRef } from "vue"
 * @import { ChatHelpers, ChatState, StarciteChatTransport } from "./transport.js"
 */
import { onBeforeUnmount, onMounted, onUpdated, shallowRef } from "vue"

/**
 * Keeps the chat's messages equal to the stored chat while the component is mounted, and returns the
 * transport's state as a ref.
 *
 * @template {UIMessage} Message
 * @param {ChatHelpers<Message> & { stop: () => Promise<void> }} chat
 * @param {StarciteChatTransport<Message>} transport
 * @returns {Readonly<ShallowRef<ChatState<Message>>>}
 */
export function useStoredChat(chat, transport) {
  const state = shallowRef(transport.getState())
  /** @type {(() => void)[]} */ let cleanups = []
  onMounted(() => {
    cleanups = [
      transport.subscribe(() => (state.value = transport.getState())),
      transport.connect(chat),
    ]
  })
  // The transport learns in this way what the page has changed without a request.
  onUpdated(() => transport.connect(chat))
  onBeforeUnmount(() => {
    for (const cleanup of cleanups) cleanup()
    // A disconnected chat only leaves the stream, and the model continues.
    void chat.stop()
  })
  return state
}
