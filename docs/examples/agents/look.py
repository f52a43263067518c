"""Derives the agent's next step from its session."""

from typing import Any, NamedTuple

from starcite import AsyncSession, is_run_event
from starcite.types import Event


class Next(NamedTuple):
    items: list[Any]  # The model's input and output so far.
    seen: int  # The seq of the last message in `items`.
    messages: list[Event]
    call: Any
    is_waiting: bool


async def look(chat: AsyncSession) -> Next:
    events: list[Event] = []
    cursor: int | None = 0
    created_at = (await chat.get())["created_at"]
    while cursor is not None:
        page = await chat.events(cursor=cursor, created_at=created_at, types=["message", "step", "run.ended"])
        # Ignores `run.ended` events that clients appended.
        events += [event for event in page["events"] if event["type"] != "run.ended" or is_run_event(event)]
        cursor = page["next_cursor"]
    steps = [event["payload"] for event in events if event["type"] == "step"]
    items = [item for step in steps for item in step["items"]]
    seen = steps[-1]["seen"] if steps else 0
    messages = [event for event in events if event["type"] == "message" and seen < event["seq"]]

    returned = [item["call_id"] for item in items if item.get("type") == "function_call_output"]
    calls = [item for item in items if item.get("type") == "function_call" and item["call_id"] not in returned]
    has_news = messages or (items and items[-1].get("type") == "function_call_output")
    # After a stop or a failure the agent waits for the next message.
    is_over = bool(events) and is_run_event(events[-1]) and events[-1]["payload"].get("status") in ("stopped", "failed")
    return Next(items, seen, messages, calls[0] if calls else None, is_over or not (calls or has_news))
