"""Session store for the Claude Agent SDK: any host can resume a session that another host began.

options = ClaudeAgentOptions(session_store=StarciteSessionStore(AsyncStarcite("http://127.0.0.1:4000")))
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakValueDictionary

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
from ._local import async_current_owner
from ._owners import AsyncOwnerOption, Ownership
from ._parts import PART_CHARACTERS, is_too_deep, parts_of
from ._stores import GONE, HANDLES_MAX, batches, ignoring, parse_time, session_id
from ._ttl import Ttl

ENTRY, PART = "claude.entry", "claude.part"


class StarciteSessionStore(SessionStore):
    """Keeps each transcript in a session whose id begins with `prefix`.

    The server deletes a transcript `ttl_seconds` after its last entry. An `owner` function gets its key. The store
    uses only the sessions of `owner` and `accepted_owners`."""

    def __init__(
        self,
        starcite: AsyncStarcite,
        *,
        prefix: str = "claude",
        ttl_seconds: int | None = None,
        owner: AsyncOwnerOption[SessionKey] = ...,
        accepted_owners: Sequence[t.Owner] = (),
    ) -> None:
        if not isinstance(starcite, AsyncStarcite):
            raise TypeError(f"StarciteSessionStore needs an AsyncStarcite, not {type(starcite).__name__}")
        self._starcite, self._prefix, self._ttl = starcite, prefix, Ttl(ttl_seconds)
        self._ownership = Ownership(starcite, owner, accepted_owners)
        self._handle = lru_cache(HANDLES_MAX)(starcite.session)
        #: By process, event loop and session. A lock exists only while a call uses it.
        self._locks: WeakValueDictionary[object, asyncio.Lock] = WeakValueDictionary()

    def session(self, key: SessionKey) -> AsyncSession:
        """The session that holds a transcript. Sends nothing."""
        subpath = [key["subpath"]] if key.get("subpath") else []
        return self._starcite.session(session_id(self._prefix, key["project_key"], key["session_id"], *subpath))

    async def append(self, key: SessionKey, entries: list[SessionStoreEntry]) -> None:
        if not entries:
            return
        session = self._handle(self.session(key).id)
        requests = [*batches(event for entry in entries for event in _events(entry))]
        # Without the lock, a later call could overtake one that is creating the session.
        lock = self._locks.setdefault((async_current_owner(), session.id), asyncio.Lock())
        async with lock:
            may_exist = await self._ownership.async_check(session, key)
            async with self._ttl.async_applying(session):
                with ignoring("session_not_found"):
                    if may_exist:
                        for batch in requests:
                            await session.append_batch(batch)
                        return
                await self._create(key)
                for batch in requests:
                    await session.append_batch(batch)

    async def _create(self, key: SessionKey) -> None:
        metadata = {**key, "store": self._prefix, "transcript": "subagent" if key.get("subpath") else "main"}
        fields = await self._ownership.async_fields(key) | {"metadata": metadata, "ttl_seconds": self._ttl.seconds}
        await self._starcite.open(self.session(key).id, accepted_owners=self._ownership.accepted, **fields)

    async def load(self, key: SessionKey) -> list[SessionStoreEntry] | None:
        with ignoring(*GONE):
            if await self._ownership.async_check(self.session(key), key):
                return await _last_copies(_entries(self.session(key))) or None
        return None

    async def list_sessions(self, project_key: str) -> list[SessionStoreListEntry]:
        return [
            {"session_id": key["session_id"], "mtime": int(parse_time(record["last_event_at"]).timestamp() * 1000)}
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
        may_exist = await self._ownership.async_check(self.session(key), key)
        # The main transcript goes last, so that an interrupted deletion stays visible.
        subpaths = [] if key.get("subpath") else await self.list_subkeys(key)
        keys: list[SessionKey] = [{**key, "subpath": subpath} for subpath in subpaths]
        for one in [*keys, key] if may_exist else keys:
            with ignoring("session_not_found"):
                await self.session(one).delete()

    async def _list(self, **metadata: str) -> AsyncIterator[tuple[SessionKey, t.Session]]:
        wanted = {"store": self._prefix, **metadata}
        async for record in self._starcite.list(metadata=wanted, archived="all", **self._ownership.filter):
            key = cast(SessionKey, record["metadata"])
            # A fork of a session inherits the metadata, but is no transcript.
            if record["id"] == self.session(key).id and await self._ownership.async_accepts(record, key):
                yield key, record


def _events(entry: SessionStoreEntry) -> list[t.BatchEvent]:
    text = json.dumps(entry, separators=(",", ":"))
    if len(text) > PART_CHARACTERS or is_too_deep(entry):
        return parts_of(text, PART)
    return [{"type": ENTRY, "payload": entry}]


async def _last_copies(entries: AsyncIterator[SessionStoreEntry]) -> list[SessionStoreEntry]:
    """The last copy of each `uuid`, at the place where its content first appears.

    The SDK resumes at the latest entry of a file, so a rewritten entry must move. The SDK also resends batches and
    replays whole transcripts, which must move nothing."""
    distinct: list[SessionStoreEntry] = []
    places: dict[str | int, list[int]] = {}
    last: dict[str | int, int] = {}
    async for entry in entries:
        uuid, end = entry.get("uuid"), len(distinct)
        key = uuid if uuid and isinstance(uuid, str) else end
        known = places.setdefault(key, [])
        last[key] = next((place for place in known if distinct[place] == entry), end)
        if last[key] == end:
            known.append(end)
            distinct.append(entry)
    return [distinct[place] for place in sorted(last.values())]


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
