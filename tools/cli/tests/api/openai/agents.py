"""Two turns of an agent whose session is a conversation of the server: `agents.py BASE_URL`."""

import asyncio
import sys
from typing import get_args, get_type_hints

from agents import Agent, ModelResponse, OpenAIConversationsSession, Runner, Usage, function_tool
from agents import set_tracing_disabled
from agents.models.interface import Model
from openai import AsyncOpenAI, NotFoundError
from openai.types.responses import (
    ResponseFunctionToolCall,
    ResponseInputItemParam,
    ResponseOutputMessage,
    ResponseOutputText,
    ResponseReasoningItem,
)

# What OpenAI demands of the ids of each type of items.
PREFIXES = {
    "additional_tools": "at_",
    "agent_message": "amsg_",
    "apply_patch_call": "apc_",
    "apply_patch_call_output": "apco_",
    "clock_call": "cc_",
    "clock_call_output": "cco_",
    "code_interpreter_call": "ci_",
    "compaction": "cmp_",
    "compaction_trigger": "msg_",
    "computer_call": "cu_",
    "computer_call_output": "cuo_",
    "configuration_update": "cnfu_",
    "current_time_reminder": "ctr_",
    "custom_tool_call": "ctc_",
    "custom_tool_call_output": "ctco_",
    "file_search_call": "fs_",
    "function_call": "fc_",
    "function_call_output": "fc_",
    "image_generation_call": "ig_",
    "local_shell_call": "lsh_",
    "local_shell_call_output": "lsho_",
    "mcp_approval_request": "mcpr_",
    "mcp_approval_response": "mcpa_",
    "mcp_call": "mcp_",
    "mcp_list_tools": "mcpl_",
    "message": "msg_",
    "multi_agent_call": "mac_",
    "multi_agent_call_output": "maco_",
    "program": "cm_",
    "program_output": "cmo_",
    "reasoning": "rs_",
    "reasoning_deadline": "rd_",
    "shell_call": "sh_",
    "shell_call_output": "sho_",
    "tool_search_call": "tsc_",
    "tool_search_output": "tso_",
    "video_metadata_call": "vmc_",
    "video_metadata_call_output": "vmco_",
    "video_read_call": "vrc_",
    "video_read_call_output": "vrco_",
    "web_search_call": "ws_",
}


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


def item_types():
    """The types of all items that the SDK can send to a model, but for references to others."""

    def literals(hint):
        return {hint} if isinstance(hint, str) else set().union(*map(literals, get_args(hint)))

    types = set().union(*(literals(get_type_hints(item)["type"]) for item in get_args(ResponseInputItemParam)))
    assert "custom_tool_call_output" in types, types
    return sorted(types - {"item_reference"})


async def check_ids(client):
    """Each type of item that is stored without an id gets one that a model accepts."""
    types = item_types()
    conversation = await client.conversations.create(items=[{"type": kind} for kind in types])
    items = [item async for item in client.conversations.items.list(conversation.id, order="asc", limit=7)]
    assert [item.type for item in items] == types, items
    for item in items:
        assert item.id.startswith(PREFIXES[item.type]), item


async def main():
    set_tracing_disabled(True)
    client = AsyncOpenAI(base_url=sys.argv[1], api_key="any")
    await check_ids(client)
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
