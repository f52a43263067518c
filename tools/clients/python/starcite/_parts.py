"""Stores a payload that is too large or too deep for the server as JSON text in several events. Nothing here does IO.

The parts precede the event that refers to them. Readers therefore never see the parts of a write that has failed.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Collection, Mapping
from typing import Any

from ._async import PAGE_EVENTS_MAX
from ._core import StarciteError, session_path
from ._outbox import BATCH_BYTES_MAX, EVENT_BYTES_EXTRA
from .types import BatchEvent, Event, EventPage

#: A character takes at most 6 bytes in JSON, so each part fits into a request.
PART_CHARACTERS = 1_000_000
#: The server accepts 64 levels, and a batch uses 3 of them.
PAYLOAD_DEPTH_MAX = 61
#: The member of a payload that has the `id` and the `count` of its parts.
REFERENCE = "starcite_parts"

_JSON = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


def fits(*events: BatchEvent) -> bool:
    """Whether the server accepts these events in one request."""
    size = sum(len(_JSON.encode(event).encode(errors="backslashreplace")) + EVENT_BYTES_EXTRA for event in events)
    return size <= BATCH_BYTES_MAX and not any(is_too_deep(event["payload"]) for event in events)


def is_too_deep(payload: Mapping[str, Any]) -> bool:
    level: list[Any] = [payload]
    for _ in range(PAYLOAD_DEPTH_MAX):
        members = (member for one in level for member in (one.values() if isinstance(one, dict) else one))
        level = [member for member in members if isinstance(member, (dict, list, tuple))]
        if not level:
            return False
    return True


def parts_of(text: str, part_type: str) -> list[BatchEvent]:
    id = secrets.token_urlsafe(12)
    pieces = [text[start : start + PART_CHARACTERS] for start in range(0, len(text), PART_CHARACTERS)]
    return [
        {"type": part_type, "payload": {"id": id, "text": piece, "is_last": number == len(pieces)}}
        for number, piece in enumerate(pieces, 1)
    ]


def split(event: BatchEvent, part_type: str, kept: Collection[str] = ()) -> tuple[list[BatchEvent], BatchEvent]:
    """The parts of a payload, and an event that refers to them. That event also has the members in `kept`."""
    parts = parts_of(_JSON.encode(event["payload"]), part_type)
    payload = {name: value for name, value in event["payload"].items() if name in kept}
    payload[REFERENCE] = {"id": parts[0]["payload"]["id"], "count": len(parts)}
    return parts, {"type": event["type"], "payload": payload}


class Assembly:
    """Restores an event's payload from the pages that the caller reads. The parts of two writers can alternate."""

    def __init__(self, session_id: str, event: Event, part_type: str) -> None:
        self._session_id, self._event, self._part_type = session_id, event, part_type
        self._reference = event["payload"].get(REFERENCE)
        self._before: int | None = event["seq"]
        self._newest_first: list[str] = []

    def next_query(self) -> dict[str, Any] | None:
        """The parameters of the next page; `None` once the payload is complete."""
        missing = self._reference["count"] - len(self._newest_first) if self._reference else 0
        if not missing:
            return None
        if self._before is None:
            text = f"event {self._event['seq']} lacks {missing} of its parts, which have the type {self._part_type}"
            raise StarciteError(f"GET {session_path(self._session_id, 'events')}", "values_missing", text)
        return {"before": self._before, "limit": min(missing, PAGE_EVENTS_MAX), "types": self._part_type}

    def add(self, page: EventPage) -> None:
        assert self._reference is not None, "only a payload with parts needs a page"
        parts = (event["payload"] for event in reversed(page["events"]))
        self._newest_first += [part["text"] for part in parts if part["id"] == self._reference["id"]]
        self._before = page["previous_cursor"]

    def payload(self) -> dict[str, Any]:
        if self._reference is None:
            return self._event["payload"]
        return dict(json.loads("".join(reversed(self._newest_first))))
