"""Finds the team's chats that have work. Start any number of these workers."""

import asyncio
import sys

from agent import work
from history import History
from team import MEMBERS, TEAM, backend

HISTORIES_MAX = 100
#: The chats that were active last.
histories: dict[tuple[str, str], History] = {}
#: The chats that are being checked, and whether they have changed meanwhile.
busy: dict[str, bool] = {}


async def check(id: str) -> None:
    chat = backend.session(id)
    record = await chat.get()
    if record["creator_principal"]["id"] != TEAM["id"] or record["metadata"].get("agent") != "coder":
        return
    # A new session can reuse the id.
    key = (record["created_at"], id)
    history = histories.pop(key) if key in histories else History(chat, record, "coder", MEMBERS)
    histories[key] = history
    if len(histories) > HISTORIES_MAX:
        del histories[next(iter(histories))]
    if not record.get("run") and (await history.next()).has_work:
        await work(history)


async def wake(id: str) -> None:
    is_busy, busy[id] = id in busy, True
    if is_busy:
        return
    while busy[id]:
        busy[id] = False
        try:
            await check(id)
        except Exception as error:
            if getattr(error, "code", None) != "run_active":
                print(id, repr(error), file=sys.stderr)
    del busy[id]


async def main() -> None:
    async with backend, asyncio.TaskGroup() as tasks:
        async for change in backend.changes():
            if change["kind"] in ("session.activity", "session.created"):
                tasks.create_task(wake(change["session_id"]))
            # Notifications have no replay, so check every chat after each connection.
            if change["kind"] == "open":
                async for record in backend.list(owner=TEAM):
                    tasks.create_task(wake(record["id"]))


asyncio.run(main())
