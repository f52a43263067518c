<script setup>
import { useChat } from "@ai-sdk/vue"
import { Starcite } from "starcite"
import { StarciteChatTransport } from "starcite/ai"
import { useStoredChat } from "starcite/ai/vue"

// This client suits `starcite dev`. With users, take the one from ../users/connect.ts.
const transport = new StarciteChatTransport(new Starcite("http://127.0.0.1:4000"), "chat")
const chat = useChat({ id: transport.id, transport })
const stored = useStoredChat(chat, transport)
const text = ({ parts }) => parts.map(part => (part.type === "text" ? part.text : "")).join("")
</script>

<template>
  <button v-if="stored.hasOlder" @click="transport.loadOlder()">Older</button>
  <p v-for="message in chat.messages.value" :key="message.id">{{ text(message) }}</p>
  <button @click="chat.sendMessage({ text: 'Why is the sky blue?' })">Ask</button>
  <button @click="chat.stop()">Stop</button>
</template>
