"""The changes that a feed yields, and the requests for them. Nothing here does IO."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal, TypedDict
from urllib.parse import quote

from ._core import SUBSCRIPTIONS, Types
from .types import Event, Session

#: How long the server holds a claim while the feed has no changes.
WAIT_SECONDS = 10
#: The longest pause between two acknowledgements within a batch.
ACK_SECONDS = 1.0
#: How long a worker that leaves the loop tries to hand its batch back.
RELEASE_SECONDS = 2.0


class _Change(TypedDict):
    #: The same for each repetition of this change, and different for every other change.
    key: str
    session_id: str
    #: Tells the session from others that have had its id.
    created_at: str
    cursor: str
    #: How often its batch was delivered, from 1.
    deliveries: int


class SessionChange(_Change):
    """The session is new, or its title or metadata has changed."""

    kind: Literal["session"]
    session: Session


class EventChange(_Change):
    kind: Literal["event"]
    session: Session
    event: Event


class RedactedChange(_Change):
    kind: Literal["redacted"]
    session: Session
    #: All redacted events of the session, each range with `from` and `to`.
    ranges: list[dict[str, int]]


class DeletedChange(_Change):
    kind: Literal["deleted"]


FeedChange = SessionChange | EventChange | RedactedChange | DeletedChange


def feed_path(name: str) -> str:
    return SUBSCRIPTIONS + quote(name, safe="")


def feed_settings(types: Types, lease_seconds: float | None, **others: object) -> dict[str, object]:
    """The server takes `None` for an absent setting."""
    names = types.split(",") if isinstance(types, str) else None if types is None else [*types]
    lease_ms = None if lease_seconds is None else round(lease_seconds * 1000)
    return {"type": "feed", "types": names, "lease_ttl_ms": lease_ms, **others}


def changes_of(batch: Mapping[str, Any]) -> list[FeedChange]:
    """The changes of a batch, each with its session."""
    sessions = {session["id"]: session for session in batch["sessions"]}
    changes: list[FeedChange] = batch["changes"]
    for change in changes:
        change["deliveries"] = batch["deliveries"]
        if change["kind"] != "deleted":
            change["session"] = sessions[change["session_id"]]
    return changes
