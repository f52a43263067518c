"""Two turns of an agent whose session is a conversation of the server: `agents.py BASE_URL`."""

import asyncio
import sys

from agents import Agent, ModelResponse, OpenAIConversationsSession, Runner, Usage, function_tool
from agents import set_tracing_disabled
from agents.models.interface import Model
from openai import AsyncOpenAI, NotFoundError
from openai.types.responses import (
    ResponseFunctionToolCall,
    ResponseOutputMessage,
    ResponseOutputText,
    ResponseReasoningItem,
)

PREFIXES = {"message": "msg_", "reasoning": "rs_", "function_call": "fc_", "function_call_output": "fc_"}


class Scripted(Model):
    """Calls the tool first, then answers. Refuses what a real model's API would refuse."""

    def __init__(self):
        self.inputs = []

    async def get_response(self, system_instructions, input, *rest, **more):
        self.inputs.append(input)
        for item in input:
            kind = item.get("type", "message")
            if "id" in item:
                assert item["id"].startswith(PREFIXES[kind]), item
            assert not {"seq", "inserted_at"} & set(item), item
        if input[-1].get("role") == "user" and len(self.inputs) == 1:
            output = [
                ResponseReasoningItem(id="rs_1", type="reasoning", summary=[]),
                ResponseFunctionToolCall(
                    call_id="call_1", name="weather", arguments='{"city":"Oslo"}', type="function_call"
                ),
            ]
        else:
            text = ResponseOutputText(text=f"Answer {len(self.inputs)}", type="output_text", annotations=[])
            output = [
                ResponseOutputMessage(
                    id="msg_own", role="assistant", type="message", status="completed", content=[text]
                )
            ]
        return ModelResponse(output=output, usage=Usage(), response_id=None)

    def stream_response(self, *rest, **more):
        raise NotImplementedError


@function_tool
def weather(city: str) -> str:
    return f"Snow in {city}"


async def main():
    set_tracing_disabled(True)
    client = AsyncOpenAI(base_url=sys.argv[1], api_key="any")
    session = OpenAIConversationsSession(openai_client=client)
    model = Scripted()
    agent = Agent(name="Guide", model=model, tools=[weather])
    first = await Runner.run(agent, "How is the weather?", session=session)
    assert first.final_output == "Answer 2", first
    second = await Runner.run(agent, "And tomorrow?", session=session)
    assert second.final_output == "Answer 3", second
    kinds = [item.get("type", "message") for item in model.inputs[2]]
    assert kinds == ["message", "reasoning", "function_call", "function_call_output", "message", "message"], kinds

    items = await session.get_items()
    assert len(items) == 7, items
    assert [item["content"][0]["text"] for item in await session.get_items(2)] == ["And tomorrow?", "Answer 3"]
    assert (await session.pop_item())["content"][0]["text"] == "Answer 3"
    assert await session.get_items() == items[:6]

    # More than one request and more than one page.
    await session.add_items([{"role": "user", "content": f"Line {line}"} for line in range(50)])
    items = await session.get_items()
    assert [item["content"][0]["text"] for item in items[6:]] == [f"Line {line}" for line in range(50)]
    newest = await session.get_items(30)
    assert newest == items[-30:]

    conversation = session.session_id
    changed = await client.conversations.update(conversation, metadata={"topic": "weather"})
    assert changed.metadata == {"topic": "weather"}, changed
    assert (await client.conversations.retrieve(conversation)).created_at == changed.created_at
    reasoning = await client.conversations.items.retrieve("rs_1", conversation_id=conversation)
    assert reasoning.type == "reasoning"
    try:
        await client.conversations.items.retrieve("msg_none", conversation_id=conversation)
        raise AssertionError("an unknown item")
    except NotFoundError as error:
        assert "msg_none" in error.message, error
    await session.clear_session()
    try:
        await client.conversations.retrieve(conversation)
        raise AssertionError("a deleted conversation")
    except NotFoundError as error:
        assert error.code == "session_not_found", error
    print("done")


asyncio.run(main())
