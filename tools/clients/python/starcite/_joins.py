"""The text of joined events, which the edge of a page can cut."""

from __future__ import annotations

from typing import Any

from ._text import from_utf16, utf16
from .types import Event


def first_seq(event: Event) -> int:
    return event.get("first_seq", event["seq"])


def prepend(rest: Event, beginning: Event, overlap: Event, path: str) -> None:
    """Puts the beginning of a joined event before its rest. Both contain the text of `overlap`."""
    start, shared, end = (utf16(holder[key]) for holder, key in (_place(it, path) for it in (beginning, overlap, rest)))
    holder, key = _place(rest, path)
    holder[key] = from_utf16(start + end[len(shared) :])
    rest["first_seq"] = first_seq(beginning)


def _place(event: Event, path: str) -> tuple[Any, str | int]:
    """The object or list that holds the text, and the text's key in it."""
    value: Any = event["payload"]
    for name in path.split("."):
        key: str | int = int(name) if isinstance(value, list) else name
        holder, value = value, value[key]
    return holder, key
