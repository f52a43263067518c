"""A worker that calls tools, waits for approvals, and continues the work of a crashed worker."""

import asyncio
import json
import os
from typing import Any

from openai import AsyncOpenAI
from starcite import AsyncRun, AsyncSession, AsyncStarcite

from look import look

openai = AsyncOpenAI()
parameters = {"type": "object", "properties": {"city": {"type": "string"}}}
tools: list[Any] = [
    {"type": "function", "name": name, "parameters": parameters, "strict": False} for name in ("weather", "book")
]


async def use(chat: AsyncSession, name: str, city: str, id: str) -> str:
    if name == "weather":
        return f"It rains in {city}."
    print(f"Waiting for the approval of {id}")
    async for event in chat.follow(types=["approval"]):
        if event["payload"]["call"] == id:
            if event["payload"]["isApproved"]:
                return f"Booked a hotel in {city} as {id}."
            break
    return "The user does not want this."


async def work(chat: AsyncSession) -> None:
    try:
        if (await chat.get())["metadata"].get("agent") != "travel" or (await look(chat)).is_waiting:
            return
        async with chat.run(f"agent-{os.getpid()}", ttl_seconds=10, resumable=True) as run:
            await write(chat, run)
    except Exception as error:
        if getattr(error, "code", None) != "run_active":
            print(f"{chat.id}: {error!r}")


async def write(chat: AsyncSession, run: AsyncRun) -> None:
    while not (log := await look(chat)).is_waiting:
        if log.call:
            id, arguments = log.call["call_id"], json.loads(log.call["arguments"])
            output = await use(chat, log.call["name"], arguments["city"], id)
            items, seen = [{"type": "function_call_output", "call_id": id, "output": output}], log.seen
        else:
            items = [{"role": "user", "content": message["payload"]["text"]} for message in log.messages]
            seen = log.messages[-1]["seq"] if log.messages else log.seen
            answer = await openai.responses.create(model="gpt-6-luna", tools=tools, input=log.items + items)
            items += [item.model_dump(mode="json", exclude_unset=True) for item in answer.output]
        await run.append("step", {"items": items, "seen": seen})


async def main() -> None:
    async with AsyncStarcite("http://127.0.0.1:4000") as starcite, asyncio.TaskGroup() as tasks:
        async for change in starcite.changes():
            ids = [change["session_id"]] if change["kind"] == "session.activity" else []
            # Notifications have no replay, so check every chat after each connection.
            if change["kind"] == "open":
                ids = [session["id"] async for session in starcite.list(metadata={"agent": "travel"})]
            for id in ids:
                tasks.create_task(work(starcite.session(id)))


asyncio.run(main())
