"""Puts the appends of one writer into requests. Nothing here does IO."""

from __future__ import annotations

import json
import secrets
import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, NamedTuple

from ._core import StarciteError
from .types import Event, Receipt

#: The server's limits for one request.
BATCH_EVENTS_MAX = 1_000
BATCH_BYTES_MAX = 8_000_000
#: Room for the producer's name and number, and a comma.
EVENT_BYTES_EXTRA = 100
#: Many proxies limit a body to 1 MB.
UPLOAD_BYTES_MAX = 1_000_000

_JSON = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def _encode(members: Mapping[str, Any]) -> bytes:
    return _encode_value({name: value for name, value in members.items() if value is not None})


def _encode_value(value: object) -> bytes:
    # UTF-8 has no form for half a surrogate pair, and Python's escape for it is that of JSON.
    return _JSON.encode(value).encode(errors="backslashreplace")


def _numbered(texts: list[bytes], producer: str, first: int) -> list[bytes]:
    named = _encode_value(producer)
    return [b'%s,"producer_id":%s,"producer_seq":%d}' % (text[:-1], named, n) for n, text in enumerate(texts, first)]


def _with_key(texts: list[bytes], key: str) -> list[bytes]:
    return [b"%s,%s" % (text[:-1], _encode({"idempotency_key": key})[1:]) for text in texts]


def _with_size(event: Mapping[str, Any], size: int) -> Mapping[str, Any]:
    metadata = {} if event.get("metadata") is None else event["metadata"]
    # The server refuses any other metadata.
    return {**event, "metadata": {**metadata, "starcite_batch_size": size}} if isinstance(metadata, dict) else event


class PartEncoder:
    """Encodes the events of one stream."""

    def __init__(self, type: str, fields: Mapping[str, Any]) -> None:
        self._head = b'{"type":%s,"payload":' % _encode_value(type)
        self._fields = {name: value for name, value in fields.items() if value is not None}

    def encode(self, payload: Mapping[str, Any]) -> bytes:
        # The encoder's setup for an object costs more than the encoding of a token.
        is_text = len(payload) == 1 and "text" in payload
        text = b'{"text":%s}' % _encode_value(payload["text"]) if is_text else _encode_value(payload)
        # The caller may change its metadata during the stream.
        return self._head + text + (b"," + _encode_value(self._fields)[1:] if self._fields else b"}")


def is_invalid(error: BaseException) -> bool:
    """Whether the server has refused a request for its content."""
    return isinstance(error, StarciteError) and error.status in (400, 413)


def _ignore() -> None:
    pass


class Pipe:
    """One call of `pipe`. After a part has failed, no later part is sent, so the stored answer has no gap."""

    def __init__(self) -> None:
        self.error: BaseException | None = None


class Pending(Future):  # type: ignore[type-arg]
    """The events of one call on their way to the server. Its result is their receipts."""

    def __init__(
        self,
        events: Sequence[Mapping[str, Any]],
        *,
        key: str | None = None,
        is_batch: bool = False,
        expected_seq: int | None = None,
        pipes: Iterable[Pipe] = (),
    ) -> None:
        """The server recognizes a retry by `key`. Without one, the outbox is the producer."""
        super().__init__()
        self.texts = [_encode(event) for event in events]
        #: The first event of a keyed batch. The server compares only that one by the key, so it states the size.
        self.opening = [_encode(_with_size(events[0], len(events)))] if key is not None and len(events) > 1 else None
        self.key, self.is_batch, self.expected_seq = key, is_batch, expected_seq
        #: Whether it cannot share a request. The server would not recognize a retry of others together with a key.
        self.is_alone = len(events) != 1 or (key, expected_seq) != (None, None)
        #: The pipes whose parts it holds. Pipes that run at the same time share segments.
        self.pipes = set(pipes)
        if self.pipes:
            # A cancelled caller must not take back a part, because later parts may be queued.
            self.set_running_or_notify_cancel()

    def earlier_error(self) -> BaseException | None:
        """The error of an earlier part of its pipes."""
        return next((pipe.error for pipe in self.pipes if pipe.error is not None), None)

    def fail(self, error: BaseException) -> None:
        for pipe in self.pipes:
            if pipe.error is None:
                pipe.error = error
        self.set_exception(error)


class Segment(Pending):
    """The parts of a stream that share one request: an upload or a batch. The server acknowledges an upload only at
    its end, so the parts are kept for a retry."""

    def __init__(self, text: bytes, can_stream: bool, pipe: Pipe) -> None:
        super().__init__([], pipes=[pipe])
        self.texts.append(text)
        self._size, self._lock = len(text) + 1, threading.Lock()
        self.is_open = self._size <= UPLOAD_BYTES_MAX
        self.can_stream = can_stream and self.is_open
        #: These wake the sender.
        self.on_part: Callable[[], None] = _ignore
        self.on_end: Callable[[], None] = _ignore

    def add(self, text: bytes, pipe: Pipe) -> bool:
        """Takes a part, unless its pipe has failed, or the segment has ended or is full."""
        with self._lock:
            if pipe.error is not None:
                return False
            size = self._size + len(text) + 1
            if not self.is_open or len(self.texts) == BATCH_EVENTS_MAX or size > UPLOAD_BYTES_MAX:
                return False
            self.texts.append(text)
            self.pipes.add(pipe)
            self._size = size
        self.on_part()
        return True

    def end(self) -> None:
        with self._lock:
            self.is_open = False
        self.on_end()

    def earlier_error(self) -> BaseException | None:
        # Another thread may be adding a part.
        with self._lock:
            return super().earlier_error()

    def fail(self, error: BaseException) -> None:
        self.end()
        super().fail(error)

    def settle(self, parts: Sequence[Pending]) -> None:
        """Takes the outcome of its parts, which were sent as separate calls."""
        errors = [error for part in parts if (error := part.exception()) is not None]
        if errors:
            self.set_exception(errors[0])
        else:
            self.set_result([])


class Request(NamedTuple):
    """One request to append."""

    #: Without `expected_seq`.
    body: bytes
    expected_seq: int | None
    #: The members by which a reader recognizes its first event.
    marks: Mapping[str, object]

    def guarded_body(self) -> bytes:
        """With `expected_seq`, if there is one."""
        if self.expected_seq is None:
            return self.body
        return _encode({"expected_seq": self.expected_seq})[:-1] + b"," + self.body[1:]

    def begins_with(self, event: Event) -> bool:
        return all(event.get(name) == value for name, value in self.marks.items())


class Outbox:
    """The events of one writer in the order of the calls. Those that come while a request is under way go together in
    the next one.

    The session counts the events of each producer, and recognizes the latest request of one if it is repeated."""

    def __init__(self, run: int | None) -> None:
        self._run = run
        self._lock = threading.Lock()
        self._queue: deque[Pending] = deque()
        self._calls: list[Pending] = []
        #: The latest call, if that is a segment.
        self.segment: Segment | None = None
        #: The latest task or thread that has sent its requests.
        self.sender: Any = None
        self._is_busy = False
        self._most = BATCH_EVENTS_MAX
        self._begin()

    def _begin(self) -> None:
        """Continues as a new producer, since it is unknown which events of the old one the server has stored."""
        self._producer, self._next = secrets.token_urlsafe(12), 1

    def put(self, call: Pending) -> bool:
        """Returns whether no sender is running. The caller must start one then."""
        with self._lock:
            # Later parts must not overtake this call.
            self.end_segment()
            self.segment = call if isinstance(call, Segment) else None
            self._queue.append(call)
            was_busy, self._is_busy = self._is_busy, True
        return not was_busy

    def end_segment(self) -> None:
        """Ends the segment, so that the server acknowledges its parts."""
        if (segment := self.segment) is not None:
            segment.end()

    def next(self) -> Pending | None:
        """Takes the calls of the next request, and returns the first; `None` if there is nothing to send any more."""
        with self._lock:
            self._calls = self._take()
            self._is_busy = bool(self._calls)
            return self._calls[0] if self._calls else None

    def upload(self) -> tuple[str, int]:
        """The producer and the first number for an upload of the segment that was taken."""
        return self._producer, self._next

    def batch(self) -> Request:
        """The calls that were taken, as a batch."""
        first = self._calls[0]
        texts = [text for call in self._calls for text in call.texts]
        if first.key is None:
            self._next += len(texts)
            return self._of_producer(texts, self._producer, self._next - len(texts))
        # A key for each event would displace the session's other keys. All batches end at one number, so that a longer
        # one cannot continue a stored one whose key the session has forgotten.
        rest = _numbered(texts[1:], first.key, BATCH_EVENTS_MAX + 2 - len(texts))
        return self._request(_with_key(first.opening or texts[:1], first.key) + rest, {"idempotency_key": first.key})

    def batch_as_producer(self, key: str) -> Request:
        """The keyed call that was taken, with its key as the producer."""
        call = self._calls[0]
        return self._of_producer(call.texts if call.is_batch else _with_key(call.texts, key), key, 1)

    def _of_producer(self, texts: list[bytes], producer: str, number: int) -> Request:
        return self._request(_numbered(texts, producer, number), {"producer_id": producer, "producer_seq": number})

    def _request(self, texts: list[bytes], marks: Mapping[str, object]) -> Request:
        run = b"" if self._run is None else b',"run":%d' % self._run
        return Request(b'{"events":[' + b",".join(texts) + b"]" + run + b"}", self._calls[0].expected_seq, marks)

    def _take(self) -> list[Pending]:
        calls: list[Pending] = []
        size = 0
        while self._queue:
            call = self._queue[0]
            if (error := call.earlier_error()) is not None:
                self._queue.popleft().fail(error)
                continue
            size += sum(len(text) + EVENT_BYTES_EXTRA for text in call.texts)
            is_full = len(calls) == self._most or size > BATCH_BYTES_MAX
            if calls and (is_full or call.is_alone or calls[0].is_alone):
                break
            self._queue.popleft()
            # A cancelled call has no caller that waits for it.
            if call.running() or call.set_running_or_notify_cancel():
                calls.append(call)
        return calls

    def stored(self, receipts: list[Receipt]) -> None:
        """Notes that the request was carried out."""
        self._most = min(2 * self._most, BATCH_EVENTS_MAX)
        left = iter(receipts)
        for call in self._calls:
            call.set_result([next(left) for _ in call.texts])

    def uploaded(self, segment: Segment, count: int) -> None:
        """Notes that the server has stored `count` parts. A batch of the rest continues the producer, so that the
        server cannot store a part twice."""
        segment.end()
        del segment.texts[:count]
        self._next += count

    def refused(self, error: BaseException) -> None:
        """Records that the request was refused, or that its outcome is unknown."""
        self._begin()
        if isinstance(segment := self._calls[0], Segment):
            segment.end()
            if len(segment.texts) > 1 and is_invalid(error):
                parts = self._calls = [Pending([json.loads(text)], pipes=segment.pipes) for text in segment.texts]
                parts[-1].add_done_callback(lambda _: segment.settle(parts))
        if len(self._calls) > 1 and is_invalid(error):
            # One event is wrong. Smaller requests find it, so that the events before it are stored.
            self._most = len(self._calls) // 2
            with self._lock:
                self._queue.extendleft(reversed(self._calls))
            return
        for call in self._calls:
            call.fail(error)
