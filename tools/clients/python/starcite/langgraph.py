"""Checkpointer for LangGraph, for graphs with and without asyncio.

graph = builder.compile(checkpointer=StarciteSaver(Starcite("http://127.0.0.1:4000")))
"""

from __future__ import annotations

import asyncio
import builtins
import heapq
import zlib
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from contextvars import copy_context
from functools import lru_cache, partial
from itertools import islice
from typing import Any, NamedTuple, TypeVar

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

from ._channel_versions import next_version, with_plain_versions
from ._checkpoints import CHECKPOINT, VALUES, WRITES, Append, CheckpointReader, value_seqs
from ._core import StarciteError, session_path
from ._local import Local, async_current_owner
from ._owners import OwnerOption, Ownership
from ._stores import GONE, HANDLES_MAX, ignoring, session_id
from ._sync import Session, Starcite
from ._ttl import Ttl
from .types import BatchEvent, Event, Owner, SessionInput

PUT_ATTEMPTS_MAX = 5
#: The server compresses smaller values better, together with their neighbors.
COMPRESSED_BYTES_MIN = 1_024
#: For each event loop. Further callers wait for a thread.
THREADS_MAX = 32

T = TypeVar("T")
_executor = Local(async_current_owner, lambda: ThreadPoolExecutor(THREADS_MAX, "starcite"))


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


class StarciteSaver(BaseCheckpointSaver[Any]):
    """Keeps each namespace of a thread in a session whose id begins with `prefix`.

    LangGraph looks for a checkpoint whenever it enters a subgraph. In a shared session, each such search would read the
    whole thread. The server deletes a session `ttl_seconds` after its last event.

    With `compress`, values take less space. An `owner` function gets the `thread_id`, and may block. The saver
    uses only the sessions of `owner` and `accepted_owners`."""

    def __init__(
        self,
        starcite: Starcite,
        *,
        prefix: str = "langgraph",
        ttl_seconds: int | None = None,
        serde: SerializerProtocol | None = None,
        compress: bool = False,
        owner: OwnerOption[str] = ...,
        accepted_owners: Sequence[Owner] = (),
    ) -> None:
        if not isinstance(starcite, Starcite):
            raise TypeError(f"StarciteSaver needs a Starcite, also for async graphs, not {type(starcite).__name__}")
        super().__init__(serde=serde)
        self._starcite, self._prefix, self._ttl, self._compress = starcite, prefix, Ttl(ttl_seconds), compress
        self._ownership: Ownership[str] = Ownership(starcite, owner, accepted_owners)
        self._handle = lru_cache(HANDLES_MAX)(starcite.session)

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        namespace = _Namespace.of(config)
        if not self._check(namespace):
            return None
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
            namespaces = [one for one in [_Namespace(str(thread_id), checkpoint_ns)] if self._check(one)]
        else:
            namespaces = [one for one in self._namespaces(thread_id) if checkpoint_ns in (None, one.checkpoint_ns)]

        def matches(namespace: _Namespace) -> Iterator[tuple[_Namespace, CheckpointReader, Event]]:
            reader = CheckpointReader(self._session(namespace))
            for checkpoint in [reader.find(only_id)] if only_id else reader.newest_first():
                if checkpoint is None or (before_id and checkpoint["payload"]["id"] >= before_id):
                    continue
                metadata = self._load(reader.payload(checkpoint)["metadata"]) if filter else {}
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
        return self._prepare_put(config, checkpoint, metadata, new_versions)()

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        self._prepare_writes(config, writes, task_id, task_path)()

    def get_next_version(self, current: Any, channel: None = None) -> Any:
        return next_version(current)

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
                self._starcite._create(self._session(target).id, fields, True, self._ownership.accepted)

    def get_delta_channel_history(
        self, *, config: RunnableConfig, channels: Sequence[str]
    ) -> Mapping[str, DeltaChannelHistory]:
        # The inherited method would search the session again for each ancestor.
        histories: dict[str, Any] = {channel: {"writes": []} for channel in channels}
        namespace = _Namespace.of(config)
        if not self._check(namespace):
            return histories
        reader, unseeded = CheckpointReader(self._session(namespace)), set(channels)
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
        return await _in_thread(partial(self.get_tuple, config))

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        tuples = self.list(config, filter=filter, before=before, limit=limit)
        while found := await _in_thread(lambda: next(tuples, None)):
            yield found

    async def aput(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        if self._is_overridden("put"):
            return await _in_thread(partial(self.put, config, checkpoint, metadata, new_versions))
        return await _in_thread(self._prepare_put(config, checkpoint, metadata, new_versions))

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        if self._is_overridden("put_writes"):
            await _in_thread(partial(self.put_writes, config, writes, task_id, task_path))
        else:
            await _in_thread(self._prepare_writes(config, writes, task_id, task_path))

    async def adelete_thread(self, thread_id: str) -> None:
        await _in_thread(partial(self.delete_thread, thread_id))

    async def acopy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        await _in_thread(partial(self.copy_thread, source_thread_id, target_thread_id))

    async def aget_delta_channel_history(
        self, *, config: RunnableConfig, channels: Sequence[str]
    ) -> Mapping[str, DeltaChannelHistory]:
        return await _in_thread(partial(self.get_delta_channel_history, config=config, channels=channels))

    def _is_overridden(self, method: str) -> bool:
        """An application that overrides a blocking method expects async graphs to call it too."""
        return getattr(getattr(self, method), "__func__", None) is not getattr(StarciteSaver, method)

    def _prepare_put(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> Callable[[], RunnableConfig]:
        """Serializes at once, because the next node may change the values in place. The result sends the requests."""
        namespace, parent_id = _Namespace.of(config), get_checkpoint_id(config)
        # Only the parent's event shows which values are stored already.
        values = {name: self._serialize(value) for name, value in checkpoint["channel_values"].items()}
        checkpoint = with_plain_versions(checkpoint)
        id, versions = checkpoint["id"], checkpoint["channel_versions"]
        inherited = versions.keys() - new_versions
        fixed = {
            "id": id,
            "parent_id": parent_id,
            "versions": versions,
            "checkpoint": self._encode(self._serialize({**checkpoint, "channel_values": {}})),
            "metadata": self._encode(self._serialize(get_checkpoint_metadata(config, metadata))),
        }

        def attempt(session: Session) -> bool:
            reader = CheckpointReader(session)
            parent = reader.find(parent_id) if parent_id else None
            old_versions, seqs = (parent["payload"]["versions"], value_seqs(parent)) if parent else ({}, {})
            same = {name for name in inherited if old_versions.get(name) == versions[name]}
            unchanged = {name: seq for name, seq in seqs.items() if name in same}
            changed = {name: self._encode(value) for name, value in values.items() if name not in unchanged}
            payload = {**fixed, **reader.bounds(id), "changed": [*changed], "unchanged": unchanged}
            events: builtins.list[BatchEvent] = [{"type": VALUES, "payload": changed}] if changed else []
            return Append([*events, {"type": CHECKPOINT, "payload": payload}]).send(session, reader.last_seq)

        def store() -> RunnableConfig:
            with self._ttl.applying(self._session(namespace)):
                self._store(namespace, attempt)
            return namespace.config(id)

        return store

    def _prepare_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str
    ) -> Callable[[], None]:
        """The same for a task's writes."""
        namespace, id = _Namespace.of(config), get_checkpoint_id(config)
        if not id:
            raise ValueError("writes belong to a checkpoint, but the config has no `checkpoint_id`")
        values = [(channel, self._serialize(value)) for channel, value in writes]

        def store() -> None:
            dumped = [
                {"index": WRITES_IDX_MAP.get(channel, index), "channel": channel, "value": self._encode(value)}
                for index, (channel, value) in enumerate(values)
            ]
            payload = {"id": id, "task_id": task_id, "task_path": task_path, "writes": dumped}
            # No checkpoint follows a step that ends with an interrupt or an error.
            may_end_step = any(channel in WRITES_IDX_MAP for channel, _ in values)
            with self._ttl.applying(self._session(namespace)) if may_end_step else nullcontext():
                self._store(namespace, Append([{"type": WRITES, "payload": payload}]).send)

        return store

    def _store(self, namespace: _Namespace, attempt: Callable[[Session], bool]) -> None:
        """Events refer to earlier ones. If the thread is deleted meanwhile, the next attempt begins again."""
        session = self._session(namespace)
        for _ in range(PUT_ATTEMPTS_MAX):
            with ignoring(*GONE):
                if self._check(namespace) and attempt(session):
                    return
            self._starcite.open(session.id, accepted_owners=self._ownership.accepted, **self._fields(namespace))
        text = f"the session was deleted during each of {PUT_ATTEMPTS_MAX} attempts to store a step"
        raise StarciteError(f"POST {session_path(session.id, 'append')}", "session_not_found", text, 404)

    def _check(self, namespace: _Namespace) -> bool:
        """Refuses another owner's thread. Returns false if it has found no session."""
        return self._ownership.check(self._session(namespace), namespace.thread_id)

    def _session(self, namespace: _Namespace) -> Session:
        names = namespace if namespace.checkpoint_ns else [namespace.thread_id]
        return self._handle(session_id(self._prefix, *names))

    def _fields(self, namespace: _Namespace) -> SessionInput:
        return {
            "metadata": {"store": self._prefix, **namespace._asdict()},
            "ttl_seconds": self._ttl.seconds,
            **self._ownership.fields(namespace.thread_id),
        }

    def _namespaces(self, thread_id: object) -> builtins.list[_Namespace]:
        """Those of a thread, or of all threads. The top graph is last: an interrupted copy does not look whole."""
        wanted, found = {"store": self._prefix}, set()
        if thread_id is not None:
            wanted["thread_id"] = str(thread_id)
            if self._check(top := _Namespace(str(thread_id), "")):
                found.add(top)
        for record in self._starcite.list(metadata=wanted, archived="all", **self._ownership.filter):
            namespace = _Namespace.of({"configurable": record["metadata"]})
            # A fork of a session inherits the metadata, but is no namespace.
            if record["id"] == self._session(namespace).id and self._ownership.accepts(record, namespace.thread_id):
                found.add(namespace)
        return sorted(found, reverse=True)

    def _tuple(self, namespace: _Namespace, reader: CheckpointReader, event: Event) -> CheckpointTuple:
        payload = reader.payload(event)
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

    def _serialize(self, value: object) -> tuple[str, bytes]:
        type, data = self.serde.dumps_typed(value)
        # The serializer returns a `bytearray` without copying it.
        return type, bytes(data)

    def _encode(self, serialized: tuple[str, bytes]) -> dict[str, str]:
        type, data = serialized
        if self._compress and len(data) >= COMPRESSED_BYTES_MIN:
            compressed = zlib.compress(data, zlib.Z_BEST_SPEED)
            if len(compressed) < len(data):
                return {"type": type, "zlib": b64encode(compressed).decode()}
        return {"type": type, "base64": b64encode(data).decode()}

    def _load(self, dumped: Mapping[str, str]) -> Any:
        data = zlib.decompress(b64decode(dumped["zlib"])) if "zlib" in dumped else b64decode(dumped["base64"])
        return self.serde.loads_typed((dumped["type"], data))


async def _in_thread(function: Callable[[], T]) -> T:
    """Avoids the loop's default executor, which a graph's blocking nodes can fill."""
    return await asyncio.get_running_loop().run_in_executor(_executor.get(), copy_context().run, function)
