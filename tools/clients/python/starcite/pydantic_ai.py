"""Conversation store for Pydantic AI.

store = StarciteConversationStore(AsyncStarcite("http://127.0.0.1:4000"))
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextvars import ContextVar
from dataclasses import replace
from functools import lru_cache
from hashlib import sha256
from typing import Any, NamedTuple, TypeVar
from urllib.parse import quote

from pydantic import ConfigDict, TypeAdapter, ValidationError
from pydantic_ai.conversation_store import (
    ConversationConflict,
    ConversationDetails,
    ConversationEntry,
    ConversationRecord,
    ConversationStore,
)
from pydantic_ai.messages import ModelMessagesTypeAdapter

from ._async import PAGE_EVENTS_MAX, AsyncSession, AsyncStarcite
from ._core import scanned_seq
from ._owners import AsyncOwnerOption, Ownership
from ._parts import REFERENCE, Assembly, fits, split
from ._stores import GONE, HANDLES_MAX, batches, ignoring, session_id
from ._ttl import Ttl
from .types import BatchEvent, Event, Owner

T = TypeVar("T")

ENTRY, PART = "pydantic_ai.entry", "pydantic_ai.part"
#: The newest event of these types is the conversation's record. Entries count only once a record names them.
SAVED, UPDATED, DELETED = RECORD_TYPES = ("pydantic_ai.saved", "pydantic_ai.updated", "pydantic_ai.deleted")

# Pydantic applies a configuration to a list of dataclasses, but not to a dataclass alone.
_RECORDS = TypeAdapter(list[ConversationRecord], config=ConfigDict(ser_json_bytes="base64", val_json_bytes="base64"))
#: `read_history` gets no conversation id. The base class always reads the record first, in the same task.
_conversation_read: ContextVar[str | None] = ContextVar("conversation_read", default=None)


class _State(NamedTuple):
    """The end of a conversation's session."""

    record: ConversationRecord | None = None
    last_seq: int = 0
    #: `None` if there is no session.
    created_at: str | None = None
    #: Whether a deletion was decided, and the session still exists.
    is_deleted: bool = False


class StarciteConversationStore(ConversationStore):
    """Keeps each conversation in a session whose id begins with `prefix`.

    `delete` deletes all messages of a conversation. A fork has its own copy of the messages that it keeps. The server
    deletes a conversation `ttl_seconds` after its last change. An `owner` function gets the conversation's id. The
    store uses only the sessions of `owner` and `accepted_owners`."""

    def __init__(
        self,
        starcite: AsyncStarcite,
        *,
        prefix: str = "pydantic-ai",
        ttl_seconds: int | None = None,
        owner: AsyncOwnerOption[str] = ...,
        accepted_owners: Sequence[Owner] = (),
    ) -> None:
        if not isinstance(starcite, AsyncStarcite):
            raise TypeError(f"StarciteConversationStore needs an AsyncStarcite, not {type(starcite).__name__}")
        self._starcite, self._prefix, self._ttl = starcite, prefix, Ttl(ttl_seconds)
        self._ownership = Ownership(starcite, owner, accepted_owners)
        self._handle = lru_cache(HANDLES_MAX)(starcite.session)

    def session(self, conversation_id: str) -> AsyncSession:
        """The session that holds a conversation. Sends nothing."""
        return self._handle(session_id(self._prefix, conversation_id))

    async def read_record(self, conversation_id: str) -> ConversationRecord | None:
        _conversation_read.set(conversation_id)
        return (await self._state(conversation_id)).record

    async def read_records(self, *, scope: str | None = None, limit: int | None = None) -> Sequence[ConversationRecord]:
        records: dict[str, ConversationRecord] = {}
        saves = 0
        async for session in self._starcite.list(
            metadata={"store": self._prefix, **_scope_mark(scope)},
            # Only the order by id visits every session while others write.
            order="id" if limit is None else "recent",
            include="last_event",
            archived="all",
            **self._ownership.filter,
        ):
            id, last = session["metadata"]["conversation_id"], session.get("last_event")
            # A fork of a session inherits the metadata, but is no conversation.
            if last is None or session["id"] != self.session(id).id:
                continue
            if not await self._ownership.async_accepts(session, id):
                continue
            is_record = last["type"] in (SAVED, UPDATED) and REFERENCE not in last["payload"]
            record = _record(last["payload"]) if is_record else (await self._state(id)).record
            if record is not None and scope in (None, record.scope):
                records[id] = record
                # Other events move a session to the front, although its conversation is no newer.
                saves += last["type"] == SAVED
            if limit is not None and saves >= limit:
                break
        return sorted(records.values(), key=lambda record: record.updated_at, reverse=True)[:limit]

    async def read_entry(self, entry_id: str) -> ConversationEntry:
        """An entry of the conversation that this task has read last."""
        (entry,) = await self.read_history(entry_id, limit=1)
        return entry

    async def read_history(self, head_id: str | None, *, limit: int | None = None) -> list[ConversationEntry]:
        """Entries of the conversation that this task has read last."""
        if head_id is None or limit == 0:
            return []
        conversation_id = _conversation_read.get()
        if conversation_id is None:
            raise LookupError(f"to read the entry {head_id!r}, call `read_record` for its conversation first")
        payloads = await self._chain(conversation_id, head_id, limit)
        messages = _validate(ModelMessagesTypeAdapter, [payload["message"] for payload in payloads])
        return [
            ConversationEntry(id=payload["id"], parent_id=payload["parent_id"], message=message)
            for payload, message in zip(payloads, messages, strict=True)
        ]

    async def write_record(
        self,
        record: ConversationRecord,
        *,
        new_entries: Sequence[ConversationEntry] = (),
        expected_revision: str | None,
    ) -> None:
        id, session = record.conversation_id, self.session(record.conversation_id)
        messages = json.loads(ModelMessagesTypeAdapter.dump_json([entry.message for entry in new_entries]))
        payloads = [
            {"id": entry.id, "parent_id": entry.parent_id, "message": message}
            for entry, message in zip(new_entries, messages, strict=True)
        ]
        base_id = new_entries[0].parent_id if new_entries else record.head_id
        if expected_revision is None and base_id is not None:
            # A fork of the session would also hold the messages that the conversation's fork leaves out.
            try:
                payloads[:0] = await self._chain(record.forked_from or id, base_id, None)
            except LookupError as error:
                raise ConversationConflict(id) from error
        entries: list[BatchEvent] = [{"type": ENTRY, "payload": payload} for payload in payloads]
        while True:
            state = await self._state(id)
            stored = state.record
            if stored and stored.revision == record.revision != expected_revision:
                return  # An attempt whose response was lost has stored it.
            if (stored.revision if stored else None) != expected_revision:
                raise ConversationConflict(id)
            if state.is_deleted:
                await self._erase(id, state)
            elif state.created_at is None:
                metadata = {"store": self._prefix, "conversation_id": id}
                fields = await self._ownership.async_fields(id) | {
                    "metadata": metadata,
                    "ttl_seconds": self._ttl.seconds,
                }
                await self._starcite.open(session.id, accepted_owners=self._ownership.accepted, **fields)
            else:
                if record.scope is not None and (stored is None or stored.scope != record.scope):
                    with ignoring(*GONE):
                        await session.update(metadata=_scope_mark(record.scope))
                if stored:
                    record = replace(record, title=stored.title, metadata=stored.metadata)
                if await self._commit(id, state, [*entries, _event(SAVED, record)]):
                    return

    async def write_details(
        self,
        conversation_id: str,
        details: ConversationDetails,
        *,
        expected_revision: str,
        expected: ConversationDetails | None = None,
    ) -> ConversationRecord:
        if unknown := {*details, *(expected or {})} - {"title", "metadata"}:
            raise NotImplementedError(f"StarciteConversationStore does not store {sorted(unknown)}")
        while True:
            state = await self._state(conversation_id)
            stored = state.record
            if stored is None or stored.revision != expected_revision:
                raise ConversationConflict(conversation_id)
            if any(getattr(stored, name) != value for name, value in (expected or {}).items()):
                raise ConversationConflict(conversation_id)
            record = replace(stored, **details)
            if await self._commit(conversation_id, state, [_event(UPDATED, record)]):
                return record

    async def delete(self, conversation_id: str, *, scope: str | None = None) -> None:
        # The base class finds no record after an interrupted deletion, and would leave the messages.
        if (state := await self._state(conversation_id)).is_deleted:
            await self._erase(conversation_id, state)
        await super().delete(conversation_id, scope=scope)

    async def delete_record(self, conversation_id: str, *, expected_revision: str) -> None:
        # Reading a receipt needs the same scope as deleting. A token without it must fail before the event below.
        with ignoring("session_not_found"):
            await self._starcite._request("GET", "/v1/deletions/" + quote(self.session(conversation_id).id, safe=""))
        while True:
            state = await self._state(conversation_id)
            if state.record is None or state.record.revision != expected_revision:
                raise ConversationConflict(conversation_id)
            # The server deletes without a condition, so an event decides between this deletion and a concurrent save.
            if await self._commit(conversation_id, state, [{"type": DELETED, "payload": {}}]):
                return await self._erase(conversation_id, state)

    async def _state(self, conversation_id: str) -> _State:
        with ignoring(*GONE):
            session = self.session(conversation_id)
            if not await self._ownership.async_check(session, conversation_id):
                return _State()
            page = await session.events(last=1, types=RECORD_TYPES)
            state = _State(last_seq=scanned_seq(page), created_at=page["created_at"])
            for event in page["events"]:
                is_deleted = event["type"] == DELETED
                record = None if is_deleted else _record(await _payload(session, page["created_at"], event))
                return state._replace(record=record, is_deleted=is_deleted)
            return state
        return _State()

    async def _commit(self, conversation_id: str, state: _State, events: list[BatchEvent]) -> bool:
        """Appends the events, and returns false if the record has changed since `state`."""
        session = self.session(conversation_id)
        seq = checked = state.last_seq
        divided = [([], event) if fits(event) else split(event, PART, ("id", "parent_id")) for event in events]
        with ignoring(*GONE):
            async with self._ttl.async_applying(session):
                # Parts need no condition, so the events of a run cannot make the store send them again.
                for batch in batches(part for parts, _ in divided for part in parts):
                    await session.append_batch(batch)
                    seq += len(batch)
                for batch in batches(event for _, event in divided):
                    while True:
                        with ignoring("expected_seq_conflict"):
                            seq = (await session.append_batch(batch, expected_seq=seq))[-1]["seq"]
                            break
                        page = await session.events(cursor=checked, types=RECORD_TYPES, created_at=state.created_at)
                        if page["events"]:
                            return False
                        seq = checked = scanned_seq(page)
            return True
        return False

    async def _erase(self, conversation_id: str, state: _State) -> None:
        """Deletes the session that `state` was read from, and no later one with its id."""
        with ignoring(*GONE):
            await self.session(conversation_id)._ask("DELETE", query={"created_at": state.created_at})

    async def _chain(self, conversation_id: str, head_id: str, limit: int | None) -> list[dict[str, Any]]:
        """The payloads of an entry and its ancestors, oldest first. A parent always precedes its children."""
        session, chain, wanted = self.session(conversation_id), [], head_id
        with ignoring(*GONE):
            await self._ownership.async_check(session, conversation_id)
            page = await session.events(last=min(limit or PAGE_EVENTS_MAX, PAGE_EVENTS_MAX), types=ENTRY)
            while True:
                for event in reversed(page["events"]):
                    if event["payload"]["id"] == wanted:
                        chain.append(await _payload(session, page["created_at"], event))
                        wanted = event["payload"]["parent_id"]
                        if wanted is None or len(chain) == limit:
                            return chain[::-1]
                if (before := page["previous_cursor"]) is None:
                    break
                page = await session.events(
                    before=before, limit=PAGE_EVENTS_MAX, types=ENTRY, created_at=page["created_at"]
                )
        raise LookupError(f"the conversation {conversation_id!r} has no entry {wanted!r}")


def _scope_mark(scope: str | None) -> dict[str, str]:
    """Metadata by which a list finds a scope. Each scope has its own key, so that racing creators undo nothing."""
    return {} if scope is None else {"scope_" + sha256(scope.encode()).hexdigest()[:32]: scope}


def _event(type: str, record: ConversationRecord) -> BatchEvent:
    return {"type": type, "payload": json.loads(_RECORDS.dump_json([record]))[0]}


def _record(payload: dict[str, Any]) -> ConversationRecord:
    return _validate(_RECORDS, [payload])[0]


def _validate(adapter: TypeAdapter[T], value: object) -> T:
    try:
        return adapter.validate_json(json.dumps(value))
    except ValidationError as error:
        # Pydantic's parser accepts fewer levels than its serializer writes.
        if error.errors()[0]["type"] != "json_invalid":
            raise
        return adapter.validate_python(value)


async def _payload(session: AsyncSession, created_at: str, event: Event) -> dict[str, Any]:
    """The whole payload, also of an event that has parts."""
    assembly = Assembly(session.id, event, PART)
    while query := assembly.next_query():
        assembly.add(await session.events(created_at=created_at, **query))
    return assembly.payload()
