"""Recognizes a keyed append that another run has stored. Nothing here does IO.

The server remembers keys for the whole session, but counts an event's run as content. It refuses a repetition in
another run like a different event, and only the stored events tell them apart."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from .types import Event, Receipt

#: The codes with which the server refuses a key that it knows.
KEY_CONFLICTS = ("idempotency_conflict", "producer_replay_conflict", "producer_seq_conflict")
#: The events of one page in the search for a key.
SEARCH_EVENTS = 100


def run_of(event: Event) -> int | None:
    return event.get("metadata", {}).get("starcite_run")


def searched_type(texts: Sequence[bytes]) -> str | None:
    """The filter that finds the first of these events."""
    type = str(json.loads(texts[0]).get("type"))
    return None if "," in type or "*" in type else type


def first_receipts(texts: Sequence[bytes], stored: Sequence[Event], last_seq: int) -> list[Receipt] | None:
    """The receipts of the stored events; `None` if they have other content than these."""
    if [_content(event) for event in stored] != [_content(json.loads(text)) for text in texts]:
        return None
    seqs = [event["seq"] for event in stored]
    return [{"seq": seq, "last_seq": last_seq, "deduped": True, "cursor": seq, "committed_cursor": 0} for seq in seqs]


def _content(event: Mapping[str, Any]) -> str:
    """Omits who wrote the event, since the next run may have another worker. As JSON, `True` is not 1."""
    metadata = event.get("metadata") or {}
    own = {name: value for name, value in metadata.items() if not name.startswith("starcite_")}
    members = [event.get("type"), event.get("payload"), event.get("source"), event.get("refs") or {}, own]
    return json.dumps(members, sort_keys=True)
