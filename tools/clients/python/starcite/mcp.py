"""Event store for servers of the Model Context Protocol: clients that lose their connection get what they have missed.
That holds for MCP's revisions 2025-03-26 to 2025-11-25. Revision 2026-07-28 has no resumption.

app = server.streamable_http_app()
keep_events(server.session_manager, AsyncStarcite("http://127.0.0.1:4000"))
"""

from __future__ import annotations

import asyncio
import secrets
from types import EllipsisType
from urllib.parse import quote, unquote
from weakref import WeakKeyDictionary

from mcp.server.streamable_http import EventCallback, EventMessage, EventStore
from mcp.server.streamable_http_manager import StreamableHTTPSessionManager
from mcp.types import JSONRPCMessage, jsonrpc_message_adapter

from ._async import AsyncStarcite
from ._core import StarciteError
from ._owners import Ownership
from .types import Owner


class StarciteEventStore(EventStore):
    """Keeps the events of one MCP session in a session of Starcite, for MCP's revisions 2025-03-26 to 2025-11-25.

    Two MCP sessions must not share one: both name their streams `1`, `2` and so on."""

    def __init__(
        self, starcite: AsyncStarcite, *, ttl_seconds: int = 86_400, owner: Owner | EllipsisType = ...
    ) -> None:
        self._starcite, self._ttl_seconds = starcite, ttl_seconds
        self._ownership: Ownership[None] = Ownership(starcite, owner, ())
        self._session = starcite.session("mcp_" + secrets.token_urlsafe(12))
        #: That of the session while it exists. An event's id names it, since seqs begin again after an expiry.
        self._created_at: str | None = None
        #: `mcp` sends a message live only if its stream is connected when the append returns, and connects the stream
        #: after a replay. No append may therefore return between the replay's last read and that connection.
        self._lock = asyncio.Lock()
        #: The stream and the last id that each task has just replayed.
        self._replayed: WeakKeyDictionary[asyncio.Task[object], tuple[str, str]] = WeakKeyDictionary()

    async def store_event(self, stream_id: str, message: JSONRPCMessage | None) -> str:
        # After a replay, `mcp` asks for an empty event before it connects the stream. The last id serves as well.
        replayed_stream, last_id = self._replayed.pop(_current_task(), (None, ""))
        if message is None and replayed_stream == stream_id:
            return last_id
        async with self._lock:
            return await self._append(stream_id, message)

    async def _append(self, stream_id: str, message: JSONRPCMessage | None) -> str:
        created_at = self._created_at
        if created_at is None:
            fields = self._ownership.fields(None) | {"ttl_seconds": self._ttl_seconds}
            await self._starcite.open(self._session.id, **fields)
            created_at = self._created_at = (await self._session.get())["created_at"]
        # A client chooses the names of streams, and a comma or an asterisk has a meaning among types.
        kind = "mcp." + quote(stream_id, safe="")
        payload = {} if message is None else message.model_dump(mode="json", by_alias=True, exclude_unset=True)
        try:
            receipt = await self._session.append(kind, payload)
        except StarciteError as error:
            if error.code != "session_not_found":
                raise
            # It has expired since the last message.
            self._created_at = None
            return await self._append(stream_id, message)
        return f"{kind}:{receipt['seq']}@{created_at}"

    async def replay_events_after(self, last_event_id: str, send_callback: EventCallback) -> str | None:
        place, _, created_at = last_event_id.partition("@")
        kind, _, seq = place.rpartition(":")
        if created_at != self._created_at or not kind.startswith("mcp.") or not seq.isdecimal():
            return None
        cursor = int(seq)
        while True:
            # A slow client must not hold the lock, so the replay ends only with a read that finds nothing.
            async with self._lock:
                page = await self._session.events(cursor=cursor, types=[kind], created_at=created_at)
            if not page["events"] and page["next_cursor"] is None:
                break
            for event in page["events"]:
                last_event_id = f"{kind}:{event['seq']}@{created_at}"
                # The first event of a stream has no message. It only gives the client an id.
                if event["payload"]:
                    message = jsonrpc_message_adapter.validate_python(event["payload"], by_name=False)
                    await send_callback(EventMessage(message, last_event_id))
            cursor = page["next_cursor"] or page["events"][-1]["seq"]
        stream_id = unquote(kind.removeprefix("mcp."))
        self._replayed[_current_task()] = stream_id, last_event_id
        return stream_id


def _current_task() -> asyncio.Task[object]:
    task = asyncio.current_task()
    assert task is not None, "a coroutine runs in a task"
    return task


class _Manager(StreamableHTTPSessionManager):
    """A manager that finds another store whenever it begins an MCP session."""

    starcite: AsyncStarcite
    ttl_seconds: int

    @property
    def event_store(self) -> EventStore:  # type: ignore[override]  # Nothing sets it after the beginning.
        return StarciteEventStore(self.starcite, ttl_seconds=self.ttl_seconds)


def keep_events(manager: StreamableHTTPSessionManager, starcite: AsyncStarcite, *, ttl_seconds: int = 86_400) -> None:
    """Gives each MCP session of a manager a store of its own, which is deleted after so many seconds without events.

    Only clients of MCP's revisions 2025-03-26 to 2025-11-25 resume. Revision 2026-07-28 has no resumption, and the
    `Client` of the package `mcp` chooses it unless it gets `mode="legacy"`."""
    # Apps make their manager by themselves, and that would give one store to all sessions.
    manager.__class__ = _Manager
    assert isinstance(manager, _Manager)
    manager.starcite, manager.ttl_seconds = starcite, ttl_seconds
