<script>
  import { Chat } from "@ai-sdk/svelte"
  import { Starcite } from "starcite"
  import { StarciteChatTransport } from "starcite/ai"
  import { useStoredChat } from "starcite/ai/svelte"

  // This client suits `starcite dev`. With users, take the one from ../users/connect.ts.
  const transport = new StarciteChatTransport(new Starcite("http://127.0.0.1:4000"), "chat")
  const chat = new Chat({ id: transport.id, transport })
  const stored = useStoredChat(chat, transport)
  const text = ({ parts }) => parts.map(part => (part.type === "text" ? part.text : "")).join("")
</script>

{#if $stored.hasOlder}<button onclick={() => transport.loadOlder()}>Older</button>{/if}
{#each chat.messages as message (message.id)}<p>{text(message)}</p>{/each}
<button onclick={() => chat.sendMessage({ text: "Why is the sky blue?" })}>Ask</button>
<button onclick={() => chat.stop()}>Stop</button>
