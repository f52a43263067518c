"""The agent of docs/examples/pydantic-ai, with a tool that hangs, and a model that can hang, fail or recite."""

import asyncio

from pydantic_ai.models.function import FunctionModel

from stand_in import reply
from travel import agent, app

__all__ = ["app"]


async def observed(messages, info):
    question = messages[-1].parts[-1].content
    if question == "hang":
        try:
            yield "Thinking"
            await asyncio.Event().wait()
        finally:
            print("The model's call has ended")
    elif question == "fail":
        yield "Almost"
        raise RuntimeError("The model broke")
    elif question == "recite":
        parts = [part for message in messages for part in message.parts]
        yield "|".join(str(getattr(part, "content", part.part_kind)).strip() for part in parts)
    else:
        async for part in reply(messages, info):
            yield part


@agent.tool_plain(requires_approval=True)
async def linger(city: str) -> None:
    try:
        print("The tool has begun")
        await asyncio.Event().wait()
    finally:
        print("The tool has ended")


agent.model = FunctionModel(stream_function=observed)
