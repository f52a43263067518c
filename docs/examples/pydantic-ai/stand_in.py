"""A stand-in model. It calls the tool that a question names, and otherwise repeats its input."""

import asyncio
from collections.abc import AsyncIterator

from pydantic_ai import ModelMessage, ToolReturnPart, UserPromptPart
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel


async def reply(messages: list[ModelMessage], info: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
    last = [part for part in messages[-1].parts if isinstance(part, UserPromptPart | ToolReturnPart)][-1]
    for tool in info.function_tools:
        if isinstance(last, UserPromptPart) and tool.name in str(last.content):
            yield {0: DeltaToolCall(tool.name, '{"city": "Oslo"}')}
            return
    for word in f"I read: {last.content}".split():
        await asyncio.sleep(0.1)
        yield word + " "


model = FunctionModel(stream_function=reply)
