"""Continues the last conversation of the Claude Agent SDK with the prompt in the first argument."""

import asyncio
import sys

from claude_agent_sdk import ClaudeAgentOptions, ResultMessage, query
from starcite import AsyncStarcite
from starcite.claude_agent_sdk import StarciteSessionStore


async def main() -> None:
    store = StarciteSessionStore(AsyncStarcite("http://127.0.0.1:4000", retry_seconds=30))
    options = ClaudeAgentOptions(session_store=store, continue_conversation=True)
    async for message in query(prompt=sys.argv[1], options=options):
        if isinstance(message, ResultMessage):
            print(message.result)


asyncio.run(main())
