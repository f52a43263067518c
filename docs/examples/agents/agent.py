"""An agent's loop, its tools and its sub-agents."""

import asyncio
import codecs
import json
import os
from collections.abc import AsyncIterator, Iterator
from typing import Any
from uuid import uuid4

from openai import AsyncOpenAI
from starcite import AsyncRun, AsyncSession, RunStopped

from history import Call, History
from team import TEAM, as_agent, backend

#: The server compresses only events of up to 256 KiB.
PART_BYTES = 200 * 1024
RESULT_LENGTH = 1000

MODEL = "gpt-6-luna"
TOOLS = {"coder": ["test", "deploy", "review", "research"], "researcher": ["test"]}
PARAMETERS = {"type": "object", "properties": {"subject": {"type": "string"}}, "required": ["subject"]}
openai = AsyncOpenAI()


async def work(history: History, *, is_sub_agent: bool = False) -> None:
    """Takes the session's run, and performs steps until none is left. A stop cancels the block."""
    tools: list[Any] = [
        {"type": "function", "name": name, "parameters": PARAMETERS, "strict": False} for name in TOOLS[history.agent]
    ]
    worker = f"{history.agent}-{os.getpid()}"
    async with as_agent(history.agent, history.session) as client:
        session = client.session(history.session.id)
        async with session.run(worker, ttl_seconds=10, takeover=is_sub_agent, resumable=not is_sub_agent) as run:
            while (step := await history.next()).has_work:
                if step.calls:
                    async with asyncio.TaskGroup() as tasks:
                        for call in step.calls:
                            tasks.create_task(perform(history, run, call))
                else:
                    response = await openai.responses.create(model=MODEL, tools=tools, input=step.input)
                    items = [item.model_dump(mode="json", exclude_unset=True) for item in response.output]
                    await run.append_batch({"type": "step", "payload": it, "refs": {"seen": step.seen}} for it in items)


async def perform(history: History, run: AsyncRun, call: Call) -> None:
    try:
        output = await use(history, run, call)
    except RunStopped:
        raise
    except Exception as error:
        output = f"The tool failed: {error}"
    parts = []
    for text in split(output) if len(output) > RESULT_LENGTH else []:
        parts.append((await run.append("tool.output", {"call": call.seq, "text": text}))["seq"])
    await run.append("tool.result", {"call": call.seq, "text": output[-RESULT_LENGTH:], "parts": parts})


def split(output: str) -> Iterator[str]:
    data = output.encode(errors="replace")
    return codecs.iterdecode((data[start : start + PART_BYTES] for start in range(0, len(data), PART_BYTES)), "utf-8")


async def use(history: History, run: AsyncRun, call: Call) -> str:
    if call.name not in TOOLS[history.agent]:
        raise ValueError(f"There is no tool {call.name}")
    subject = json.loads(call.arguments)["subject"]
    if call.name == "review":
        return await review(run, call, subject)
    if call.name == "research":
        return await research(history.session, run, call, subject)
    # Replace these two with your own tools.
    if call.name == "deploy":
        return f"Deployed {subject}." if call.is_approved else "A member refused this."
    return "".join(f"ok {n} - {subject}\n" for n in range(5000))


async def review(run: AsyncRun, call: Call, subject: str) -> str:
    """A sub-agent that writes into its parent's run."""

    async def words() -> AsyncIterator[str]:
        async with await openai.responses.create(model=MODEL, input=f"Review {subject}", stream=True) as stream:
            async for part in stream:
                if part.type == "response.output_text.delta":
                    yield part.delta
                if part.type == "response.failed":
                    raise RuntimeError(part.response.error)

    return await run.pipe(words(), f"task.{call.seq}.token")


async def research(chat: AsyncSession, run: AsyncRun, call: Call, subject: str) -> str:
    """A sub-agent with a session of its own. After a crash, it continues there."""
    id = call.task or f"ses_{uuid4()}"
    if not call.task:
        await run.append("task", {"call": call.seq, "session": id})
    task = await backend.open(id, owner=TEAM, metadata={"parent": chat.id})
    history = History(task, await task.archive(), "researcher", ["agent:coder"])
    if (await history.next()).is_halted:
        async with as_agent("coder", task) as client:
            await client.session(id).append("message", {"text": subject})
    await work(history, is_sub_agent=True)
    end = await history.next()
    return "A member stopped the research." if end.is_halted else end.answer
