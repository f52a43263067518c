"""What a member's page does in the team's chat."""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from typing import Any

from starcite import AsyncSession
from starcite.types import Event

from team import TEAM, as_member, backend


async def read(chat: AsyncSession, **shown: Any) -> AsyncIterator[Event]:
    cursor: int | None = 0
    while cursor is not None:
        page = await chat.events(**shown, cursor=cursor, limit=1000)
        for event in page["events"]:
            yield event
        cursor = page["next_cursor"]


async def main(user: str = "", command: str = "", argument: str = "") -> None:
    async with backend, as_member(user) as client:
        chat = client.session("ses_release")
        if command == "say":
            await backend.open(chat.id, owner=TEAM, metadata={"agent": "coder"})
            await chat.append("message", {"text": argument})
        elif command in ("approve", "refuse"):
            await chat.append("approval", {"call": int(argument), "isApproved": command == "approve"})
        elif command == "show":
            async for event in read(chat, exclude_types=["tool.output", "task.*"]):
                print(event["seq"], event.get("actor"), event["type"], json.dumps(event["payload"])[:160])
        elif command == "review":
            async for event in read(chat, types=[f"task.{argument}.token"], join="text", join_across=True):
                if event["actor"] == "agent:coder":
                    print(event["payload"]["text"])
        elif command == "output":
            async for event in read(chat, types=["tool.result"]):
                if event["actor"] == "agent:coder" and event["payload"]["call"] == int(argument):
                    for seq in event["payload"]["parts"]:
                        (part,) = (await chat.events(cursor=seq - 1, limit=1))["events"]
                        print(part["payload"].get("text", ""), end="")
        else:
            sys.exit("Usage: member.py USER say TEXT | show | approve SEQ | refuse SEQ | review SEQ | output SEQ")


asyncio.run(main(*sys.argv[1:]))
