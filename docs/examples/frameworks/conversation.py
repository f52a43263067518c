"""Adds a turn to a conversation of Pydantic AI. Replace "test" with a model's name."""

import asyncio

from pydantic_ai import Agent, Conversation
from starcite import AsyncStarcite
from starcite.pydantic_ai import StarciteConversationStore


async def main() -> None:
    store = StarciteConversationStore(AsyncStarcite("http://127.0.0.1:4000"))
    conversation = await store.load("chat-1") or Conversation(conversation_id="chat-1")
    result = await Agent("test").run("Hello", conversation=conversation)
    await store.save(result, scope="user-7")
    print(len(result.all_messages()), "messages")


asyncio.run(main())
