"""Checkpointer for LangGraph, for graphs with and without asyncio.

graph = builder.compile(checkpointer=StarciteSaver(Starcite("http://127.0.0.1:4000")))
"""

from __future__ import annotations

import builtins
import heapq
from asyncio import to_thread
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import islice
from typing import Any, NamedTuple

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    DeltaChannelHistory,
    PendingWrite,
    get_checkpoint_id,
    get_checkpoint_metadata,
)
from langgraph.checkpoint.serde.base import SerializerProtocol

from ._checkpoints import CHECKPOINT, VALUES, WRITES, CheckpointReader, value_seqs
from ._core import StarciteError, session_path
from ._stores import GONE, HANDLES_MAX, ignoring, session_id
from ._sync import Session, Starcite
from .types import BatchEvent, Event, SessionInput

PUT_ATTEMPTS_MAX = 5


class _Namespace(NamedTuple):
    """The checkpoints of a thread's top graph, or of one of its subgraphs."""

    thread_id: str
    checkpoint_ns: str

    @staticmethod
    def of(config: RunnableConfig) -> _Namespace:
        configurable = config.get("configurable", {})
        if configurable.get("thread_id") is None:
            raise ValueError('the checkpointer needs a thread: pass {"configurable": {"thread_id": ...}} as the config')
        return _Namespace(str(configurable["thread_id"]), configurable.get("checkpoint_ns") or "")

    def config(self, checkpoint_id: str) -> RunnableConfig:
        return {"configurable": {**self._asdict(), "checkpoint_id": checkpoint_id}}


class StarciteSaver(BaseCheckpointSaver[int]):
    """Keeps each namespace of a thread in a session whose id begins with `prefix`.

    LangGraph looks for a checkpoint whenever it enters a subgraph. In a shared session, each such search would read the
    whole thread. The server deletes a session `ttl_seconds` after its last event."""

    def __init__(
        self,
        starcite: Starcite,
        *,
        prefix: str = "langgraph",
        ttl_seconds: int | None = None,
        serde: SerializerProtocol | None = None,
    ) -> None:
        if not isinstance(starcite, Starcite):
            raise TypeError(f"StarciteSaver needs a Starcite, also for async graphs, not {type(starcite).__name__}")
        super().__init__(serde=serde)
        self._starcite, self._prefix, self._ttl_seconds = starcite, prefix, ttl_seconds
        self._handle = lru_cache(HANDLES_MAX)(starcite.session)

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        namespace = _Namespace.of(config)
        reader = CheckpointReader(self._session(namespace))
        # The thread may be deleted between two requests.
        with ignoring(*GONE):
            checkpoint = reader.find(get_checkpoint_id(config))
            return self._tuple(namespace, reader, checkpoint) if checkpoint else None
        return None

    def list(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> Iterator[CheckpointTuple]:
        wanted = (config or {}).get("configurable", {})
        thread_id, checkpoint_ns, only_id = map(wanted.get, ("thread_id", "checkpoint_ns", "checkpoint_id"))
        before_id = before and get_checkpoint_id(before)
        if thread_id is not None and checkpoint_ns is not None:
            namespaces = [_Namespace(str(thread_id), checkpoint_ns)]
        else:
            namespaces = [one for one in self._namespaces(thread_id) if checkpoint_ns in (None, one.checkpoint_ns)]

        def matches(namespace: _Namespace) -> Iterator[tuple[_Namespace, CheckpointReader, Event]]:
            reader = CheckpointReader(self._session(namespace))
            for checkpoint in [reader.find(only_id)] if only_id else reader.newest_first():
                if checkpoint is None or (before_id and checkpoint["payload"]["id"] >= before_id):
                    continue
                metadata = self._load(checkpoint["payload"]["metadata"]) if filter else {}
                if all(metadata.get(name) == value for name, value in (filter or {}).items()):
                    yield namespace, reader, checkpoint

        merged = heapq.merge(*map(matches, namespaces), key=lambda match: match[2]["payload"]["id"], reverse=True)
        for match in islice(merged, limit and max(limit, 0)):
            yield self._tuple(*match)

    def put(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        namespace, parent_id = _Namespace.of(config), get_checkpoint_id(config)
        values, versions = checkpoint["channel_values"], checkpoint["channel_versions"]
        fixed = {
            "id": checkpoint["id"],
            "parent_id": parent_id,
            "versions": versions,
            "checkpoint": self._dump({**checkpoint, "channel_values": {}}),
            "metadata": self._dump(get_checkpoint_metadata(config, metadata)),
        }
        session = self._session(namespace)
        # The event names seqs. If the thread is deleted meanwhile, they are void, and the loop begins again.
        for _ in range(PUT_ATTEMPTS_MAX):
            with ignoring(*GONE):
                reader = CheckpointReader(session)
                parent = reader.find(parent_id) if parent_id else None
                old_versions, seqs = (parent["payload"]["versions"], value_seqs(parent)) if parent else ({}, {})
                same = {name for name in versions.keys() - new_versions if old_versions.get(name) == versions[name]}
                changed = {name: self._dump(values[name]) for name in values if name not in same}
                unchanged = {name: seq for name, seq in seqs.items() if name in same}
                payload = {**fixed, **reader.bounds(checkpoint["id"]), "changed": [*changed], "unchanged": unchanged}
                events: builtins.list[BatchEvent] = [{"type": VALUES, "payload": changed}] if changed else []
                receipts = session.append_batch([*events, {"type": CHECKPOINT, "payload": payload}])
                if receipts[0]["seq"] > reader.last_seq:
                    return namespace.config(checkpoint["id"])
            self._starcite.open(session.id, **self._fields(namespace))
        text = f"the session was deleted during each of {PUT_ATTEMPTS_MAX} attempts to store a checkpoint"
        raise StarciteError(f"POST {session_path(session.id, 'append')}", "session_not_found", text, 404)

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        namespace, id = _Namespace.of(config), get_checkpoint_id(config)
        if not id:
            raise ValueError("writes belong to a checkpoint, but the config has no `checkpoint_id`")
        dumped = [
            {"index": WRITES_IDX_MAP.get(channel, index), "channel": channel, "value": self._dump(value)}
            for index, (channel, value) in enumerate(writes)
        ]
        payload = {"id": id, "task_id": task_id, "task_path": task_path, "writes": dumped}
        session = self._session(namespace)
        with ignoring("session_not_found"):
            session.append(WRITES, payload)
            return
        self._starcite.open(session.id, **self._fields(namespace))
        session.append(WRITES, payload)

    def delete_thread(self, thread_id: str) -> None:
        for namespace in self._namespaces(str(thread_id)):
            with ignoring("session_not_found"):
                self._session(namespace).delete()

    def copy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        """The target must not exist. A copy that has failed can be repeated."""
        with ignoring("session_not_found"):
            self._session(_Namespace(str(target_thread_id), "")).get()
            raise ValueError(f"the thread {target_thread_id!r} exists; delete it, or copy to another id")
        for source in self._namespaces(str(source_thread_id)):
            target = source._replace(thread_id=str(target_thread_id))
            fields = {**self._fields(target), "fork": {"session": self._session(source).id}}
            with ignoring("session_not_found"):
                self._starcite._create(self._session(target).id, fields, may_exist=True)

    def get_delta_channel_history(
        self, *, config: RunnableConfig, channels: Sequence[str]
    ) -> Mapping[str, DeltaChannelHistory]:
        # The inherited method would search the session again for each ancestor.
        histories: dict[str, Any] = {channel: {"writes": []} for channel in channels}
        reader, unseeded = CheckpointReader(self._session(_Namespace.of(config))), set(channels)
        checkpoint = reader.find(get_checkpoint_id(config)) if channels else None
        while unseeded and checkpoint and (parent_id := checkpoint["payload"]["parent_id"]):
            if checkpoint := reader.find(parent_id):
                for write in reversed(reader.writes(checkpoint)):
                    if write["channel"] in unseeded:
                        histories[write["channel"]]["writes"].append(self._pending(write))
                for channel, value in reader.values(checkpoint, unseeded).items():
                    histories[channel]["seed"] = self._load(value)
                    unseeded.remove(channel)
        for history in histories.values():
            history["writes"].reverse()
        return histories

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return await to_thread(self.get_tuple, config)

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        tuples = self.list(config, filter=filter, before=before, limit=limit)
        while found := await to_thread(lambda: next(tuples, None)):
            yield found

    async def aput(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        return await to_thread(self.put, config, checkpoint, metadata, new_versions)

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        await to_thread(self.put_writes, config, writes, task_id, task_path)

    async def adelete_thread(self, thread_id: str) -> None:
        await to_thread(self.delete_thread, thread_id)

    async def acopy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        await to_thread(self.copy_thread, source_thread_id, target_thread_id)

    async def aget_delta_channel_history(
        self, *, config: RunnableConfig, channels: Sequence[str]
    ) -> Mapping[str, DeltaChannelHistory]:
        return await to_thread(self.get_delta_channel_history, config=config, channels=channels)

    def _session(self, namespace: _Namespace) -> Session:
        names = namespace if namespace.checkpoint_ns else [namespace.thread_id]
        return self._handle(session_id(self._prefix, *names))

    def _fields(self, namespace: _Namespace) -> SessionInput:
        return {"metadata": {"store": self._prefix, **namespace._asdict()}, "ttl_seconds": self._ttl_seconds}

    def _namespaces(self, thread_id: object) -> builtins.list[_Namespace]:
        """Those of a thread, or of all threads. The top graph is last: an interrupted copy does not look whole."""
        wanted = {} if thread_id is None else {"thread_id": str(thread_id)}
        found = set() if thread_id is None else {_Namespace(str(thread_id), "")}
        for record in self._starcite.list(metadata={"store": self._prefix, **wanted}, archived="all"):
            found.add(_Namespace.of({"configurable": record["metadata"]}))
        return sorted(found, reverse=True)

    def _tuple(self, namespace: _Namespace, reader: CheckpointReader, event: Event) -> CheckpointTuple:
        payload = event["payload"]
        checkpoint = self._load(payload["checkpoint"])
        checkpoint["channel_values"] = {name: self._load(value) for name, value in reader.values(event).items()}
        return CheckpointTuple(
            config=namespace.config(payload["id"]),
            checkpoint=checkpoint,
            metadata=self._load(payload["metadata"]),
            parent_config=namespace.config(payload["parent_id"]) if payload["parent_id"] else None,
            pending_writes=[self._pending(write) for write in reader.writes(event)],
        )

    def _pending(self, write: Mapping[str, Any]) -> PendingWrite:
        return write["task_id"], write["channel"], self._load(write["value"])

    def _dump(self, value: object) -> dict[str, str]:
        type, data = self.serde.dumps_typed(value)
        return {"type": type, "base64": b64encode(data).decode()}

    def _load(self, dumped: Mapping[str, str]) -> Any:
        return self.serde.loads_typed((dumped["type"], b64decode(dumped["base64"])))
