"""A stand-in model that repeats the last message."""

import asyncio
from collections.abc import AsyncIterator

from starcite import AsyncSession


async def model(chat: AsyncSession) -> AsyncIterator[str]:
    history = await chat.turns()
    for word in f"You wrote: {history[-1]['content']}".split():
        await asyncio.sleep(0.1)
        yield word + " "
