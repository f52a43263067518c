"""How the stores for agent frameworks name, find and fill their sessions. Nothing here does IO."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import datetime
from urllib.parse import quote

from ._core import StarciteError
from ._outbox import BATCH_BYTES_MAX, BATCH_EVENTS_MAX, EVENT_BYTES_EXTRA
from .types import BatchEvent

#: The sessions whose handle a store keeps. Each handle is a producer, which the server must remember.
HANDLES_MAX = 1_000
#: The codes for a session that does not exist, or that was replaced between two requests.
GONE = ("session_not_found", "resume_invalidated")


def session_id(prefix: str, *names: str) -> str:
    """A different id for each list of names. The client for JavaScript escapes the same characters."""
    return ":".join(quote(name, safe="!'()*") for name in (prefix, *names))


def parse_time(text: str) -> datetime:
    return datetime.fromisoformat(text)


@contextmanager
def ignoring(*codes: str) -> Iterator[None]:
    """Ends the block without an error if the server refuses a request with one of these codes."""
    try:
        yield
    except StarciteError as error:
        if error.code not in codes:
            raise


def batches(events: Iterable[BatchEvent]) -> Iterator[list[BatchEvent]]:
    """Divides events into as few requests as the server's limits allow."""
    batch: list[BatchEvent] = []
    size = 0
    for event in events:
        length = len(json.dumps(event)) + EVENT_BYTES_EXTRA
        if batch and (len(batch) == BATCH_EVENTS_MAX or size + length > BATCH_BYTES_MAX):
            yield batch
            batch, size = [], 0
        batch.append(event)
        size += length
    if batch:
        yield batch
