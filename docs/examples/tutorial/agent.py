"""Answers the newest message of every chat, with a stand-in model."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator

from starcite import AsyncSession, AsyncStarcite, StarciteError, is_run_event


async def model(chat: AsyncSession) -> AsyncIterator[str]:
    """A stand-in model that yields its answer word by word."""
    question = (await chat.turns())[-1]["content"]
    answer = f"""You wrote “{question}”. I am no model, but I write like one: word by word, into the chat,
        where every tab reads it at once. Reload the page now, open it in another tab, or press Stop."""
    for word in answer.split():
        await asyncio.sleep(0.15)
        yield word + " "


async def answer(chat: AsyncSession) -> None:
    """Answers the chat's last message, unless a run has already done so. Lost runs do not count."""
    page = await chat.events(last=1, types=["message"])
    if not page["events"]:
        return
    cursor: int | None = page["events"][0]["seq"]
    is_answered = False
    while cursor is not None:
        page = await chat.events(cursor=cursor, created_at=page["created_at"], types=["run.*"])
        for event in filter(is_run_event, page["events"]):
            if event["type"] == "run.started":
                is_answered = True
            if event["payload"].get("status") == "lost":
                is_answered = False
        cursor = page["next_cursor"]
    if is_answered:
        return
    async with chat.run("agent", resumable=True) as run:
        # The model reads the history within the run, since a newer message may have arrived before its start.
        await run.pipe(model(chat))


async def main() -> None:
    starcite = AsyncStarcite("http://127.0.0.1:4000")
    locks: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def look(id: str) -> None:
        # The lock keeps a message from being answered twice.
        async with locks[id]:
            try:
                await answer(starcite.session(id))
            except StarciteError as error:
                print(error)

    async with asyncio.TaskGroup() as tasks:
        async for change in starcite.changes():
            if change["kind"] == "session.activity":
                tasks.create_task(look(change["session_id"]))
            if change["kind"] == "open":
                async for chat in starcite.list(metadata={"app": "chat"}):
                    tasks.create_task(look(chat["id"]))


asyncio.run(main())
