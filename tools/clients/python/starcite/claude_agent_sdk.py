"""Session store for the Claude Agent SDK: any host can resume a session that another host began.

options = ClaudeAgentOptions(session_store=StarciteSessionStore(AsyncStarcite("http://127.0.0.1:4000")))
"""

from __future__ import annotations

import asyncio
import json
import secrets
from collections.abc import AsyncIterator, Iterator
from datetime import datetime
from functools import lru_cache
from typing import TYPE_CHECKING, Any, cast

from claude_agent_sdk import (
    SessionKey,
    SessionListSubkeysKey,
    SessionStore,
    SessionStoreEntry,
    SessionStoreListEntry,
    SessionSummaryEntry,
)

from . import types as t
from ._async import PAGE_EVENTS_MAX, AsyncSession, AsyncStarcite
from ._core import StarciteError
from ._stores import GONE, HANDLES_MAX, batches, ignoring, session_id

ENTRY, PART = "claude.entry", "claude.part"
#: A longer entry, such as one with a PDF, is stored as several events.
PART_CHARACTERS = 1_000_000


class StarciteSessionStore(SessionStore):
    """Keeps each transcript in a session whose id begins with `prefix`.

    The server deletes a transcript `ttl_seconds` after its last entry."""

    def __init__(self, starcite: AsyncStarcite, *, prefix: str = "claude", ttl_seconds: int | None = None) -> None:
        if not isinstance(starcite, AsyncStarcite):
            raise TypeError(f"StarciteSessionStore needs an AsyncStarcite, not {type(starcite).__name__}")
        self._starcite, self._prefix, self._ttl_seconds = starcite, prefix, ttl_seconds
        self._writer = lru_cache(HANDLES_MAX)(lambda id: (starcite.session(id), asyncio.Lock()))

    def session(self, key: SessionKey) -> AsyncSession:
        """The session that holds a transcript. Sends nothing."""
        subpath = [key["subpath"]] if key.get("subpath") else []
        return self._starcite.session(session_id(self._prefix, key["project_key"], key["session_id"], *subpath))

    async def append(self, key: SessionKey, entries: list[SessionStoreEntry]) -> None:
        session, lock = self._writer(self.session(key).id)
        # Without the lock, a later call could overtake one that is creating the session.
        async with lock:
            for batch in batches(event for entry in entries for event in _events(entry)):
                try:
                    await session.append_batch(batch)
                except StarciteError as error:
                    if error.code != "session_not_found":
                        raise
                    kind = "subagent" if key.get("subpath") else "main"
                    metadata = {**key, "store": self._prefix, "transcript": kind}
                    await self._starcite.open(session.id, metadata=metadata, ttl_seconds=self._ttl_seconds)
                    await session.append_batch(batch)

    async def load(self, key: SessionKey) -> list[SessionStoreEntry] | None:
        # The SDK resends batches and replays whole transcripts, long after the server has forgotten their keys.
        entries: dict[str | int, SessionStoreEntry] = {}
        with ignoring(*GONE):
            async for entry in _entries(self.session(key)):
                uuid = entry.get("uuid")
                entries.setdefault(uuid if uuid and isinstance(uuid, str) else len(entries), entry)
            return [*entries.values()] or None
        return None

    async def list_sessions(self, project_key: str) -> list[SessionStoreListEntry]:
        return [
            {"session_id": key["session_id"], "mtime": _epoch_ms(record["last_event_at"])}
            async for key, record in self._list(transcript="main", project_key=project_key)
            if record["last_seq"]
        ]

    if TYPE_CHECKING:
        # The SDK recognizes the inherited method as absent, but type checkers would consider it abstract.
        async def list_session_summaries(self, project_key: str) -> list[SessionSummaryEntry]: ...

    async def list_subkeys(self, key: SessionListSubkeysKey) -> list[str]:
        found = self._list(transcript="subagent", project_key=key["project_key"], session_id=key["session_id"])
        return [subkey["subpath"] async for subkey, _ in found]

    async def delete(self, key: SessionKey) -> None:
        # The main transcript goes last, so that an interrupted deletion stays visible.
        subpaths = [] if key.get("subpath") else await self.list_subkeys(key)
        keys: list[SessionKey] = [{**key, "subpath": subpath} for subpath in subpaths]
        for one in [*keys, key]:
            with ignoring("session_not_found"):
                await self.session(one).delete()

    async def _list(self, **metadata: str) -> AsyncIterator[tuple[SessionKey, t.Session]]:
        async for record in self._starcite.list(metadata={"store": self._prefix, **metadata}, archived="all"):
            key = cast(SessionKey, record["metadata"])
            # A fork of a session inherits the metadata, but is no transcript.
            if record["id"] == self.session(key).id:
                yield key, record


def _events(entry: SessionStoreEntry) -> Iterator[t.BatchEvent]:
    text = json.dumps(entry, separators=(",", ":"))
    if len(text) <= PART_CHARACTERS:
        yield {"type": ENTRY, "payload": entry}
        return
    id = secrets.token_urlsafe(12)
    for start in range(0, len(text), PART_CHARACTERS):
        end = start + PART_CHARACTERS
        yield {"type": PART, "payload": {"id": id, "text": text[start:end], "is_last": end >= len(text)}}


async def _entries(session: AsyncSession) -> AsyncIterator[SessionStoreEntry]:
    """Parts without a last one are left out: their `append` has failed, or has not finished."""
    parts: dict[str, list[str]] = {}
    cursor: int | None = 0
    created_at: str | None = None
    while cursor is not None:
        page = await session.events(cursor=cursor, limit=PAGE_EVENTS_MAX, types=[ENTRY, PART], created_at=created_at)
        for event in page["events"]:
            payload: Any = event["payload"]
            if event["type"] == ENTRY:
                yield payload
                continue
            parts.setdefault(payload["id"], []).append(payload["text"])
            if payload["is_last"]:
                yield json.loads("".join(parts.pop(payload["id"])))
        cursor, created_at = page["next_cursor"], page["created_at"]


def _epoch_ms(time: str) -> int:
    return int(datetime.fromisoformat(time.replace("Z", "+00:00")).timestamp() * 1000)
