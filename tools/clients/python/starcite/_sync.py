"""For the client without asyncio. `generate.py` makes this file of `_async.py`."""

from __future__ import annotations

import json
import random
import secrets
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from math import inf
from os import PathLike
from time import monotonic
from types import TracebackType
from typing import Any, Literal, Unpack, cast
from urllib.parse import quote

import httpx

from . import _core as core
from . import types as t
from ._background import (
    Repeated,
    Signal,
    close,
    finished,
    result,
    start,
    start_brief,
)
from ._chunks import failure_of
from ._core import RunStopped, StarciteError, is_run_event, parameters, session_path
from ._feed import ACK_SECONDS, RELEASE_SECONDS, WAIT_SECONDS, FeedChange, changes_of, feed_path, feed_settings
from ._filters import shows, with_run_bounds
from ._joins import first_seq, prepend
from ._keys import KEY_CONFLICTS, SEARCH_EVENTS, first_receipts, run_of, searched_type
from ._local import Local, current_owner
from ._nodes import checked_urls
from ._outbox import Outbox, PartEncoder, Pending, Pipe, Request, Segment, is_invalid
from ._route import PROBE_PAUSE_SECONDS, rejects_streams, route_to
from ._sync_connections import Attempt, Connector, Pool, Upload, tracing
from ._text import Parts
from ._tls import shared_tls
from ._turns import ChatTurn, History
from ._watchdog import Answer, watchdog_of

#: The server's default and limit for the events of a page.
PAGE_EVENTS_DEFAULT = 100
PAGE_EVENTS_MAX = 1_000
#: How often an upload checks whether the server has responded early, or the connection has ended.
UPLOAD_CHECK_SECONDS = 0.2
#: By default, the least time between two batches of a stream.
LINGER_SECONDS = 0.1
#: How many segments of a stream can lack their acknowledgement. One is under way while the next one fills.
SEGMENTS_MAX = 2
#: How many cancelled resumable runs a client remembers.
ABANDONED_RUNS_MAX = 1_000
#: How long the end of a run may delay its cancellation. The end then continues in the background.
CANCELLED_END_SECONDS = 2.0
#: How a cancelled run ends.
CANCELLED = {"status": "failed", "reason": "cancelled"}


class Starcite:
    """The client of a server or a cluster.

    `url` is a URL, or a list of one cluster's nodes. The client starts at the first, and moves on after a failure.

    `token` is a string, or a function that the client calls for its first request and after each expiry. The client
    retries a request for `retry_seconds`, unless a retry could take effect twice.

    `run.pipe` writes through streamed uploads once a probe has shown that no proxy buffers them. Until then it sends
    about ten batches a second. `stream_uploads=True` always streams, and `False` sends a batch for each round trip.

    The client trusts the authorities in the PEM file `ca_file`, by default `STARCITE_CA_FILE`, besides the usual ones.
    `compression=True` lets the server compress responses, which pays on a slow network.

    A client and its handles work after a fork and in any event loop. Each has its own connections and producers."""

    def __init__(
        self,
        url: str | Sequence[str],
        token: core.Token = None,
        *,
        retry_seconds: float = 60.0,
        stream_uploads: bool | None = None,
        ca_file: str | PathLike[str] | None = None,
        compression: bool = False,
    ) -> None:
        self._token, self._retry_seconds, self._streams_uploads = token, retry_seconds, stream_uploads
        self._known_token: str | None = None
        self._has_token = token is not None
        self._has_fetched_token = self._is_closed = False
        self._urls = checked_urls(url)
        self._route = route_to(" ".join(self._urls))
        tls = shared_tls(ca_file)
        self._watchdog = watchdog_of(self._urls, tls)
        self._connector = Connector(tls, self._watchdog, compression)
        self._pools = Local(current_owner, partial(Pool, self._connector))
        self._endings = Local(current_owner, _Endings)
        #: By session, the resumable runs that were cancelled here and may still be active.
        self._abandoned: OrderedDict[str, int] = OrderedDict()

    def __enter__(self) -> Starcite:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the connections. Those of another event loop end with that loop."""
        self._endings.get().wait()
        self._is_closed = True
        self._pools.get().close()

    def session(self, id: str) -> Session:
        """Returns a handle, without sending a request."""
        return Session(self, id)

    def create(self, id: str | None = None, **fields: Unpack[t.SessionInput]) -> Session:
        """Creates a session, with a random id if none is given. An id in use fails with `session_exists`.

        The server deletes the session `ttl_seconds` after its last event, or at `expires_at` (RFC 3339). Only a service
        may name an `owner`, and `None` is an error. `creator_principal` applies only without authentication."""
        return self._create(id, fields)

    def open(self, id: str, *, accepted_owners: Sequence[t.Owner] = (), **fields: Unpack[t.SessionInput]) -> Session:
        """Creates a session unless it exists, with the options of `create`.

        With `owner` and a token, it raises `wrong_owner` if the session belongs neither to that owner nor to one of
        `accepted_owners`."""
        return self._create(id, fields, may_exist=True, accepted_owners=accepted_owners)

    def _create(
        self,
        id: str | None,
        fields: Mapping[str, Any],
        may_exist: bool = False,
        accepted_owners: Sequence[t.Owner] = (),
    ) -> Session:
        core.check_owners(fields, accepted_owners)
        # A generated id is unique, so a session with it was created by an attempt whose response was lost.
        may_exist = may_exist or id is None
        session = self.session(id or "ses_" + secrets.token_urlsafe(12))
        # A copy of many events takes its time.
        seconds = core.FORK_SECONDS if "fork" in fields else None
        body = {**fields, "id": session.id}
        if id is None and "fork" in fields:
            # A fork shares events only under an id that the server chooses, and the key makes a retry find that fork.
            body.update(idempotency_key=session.id, fork={**fields["fork"], "share": True})
        try:
            created = self._request("POST", session_path(), body, is_repeatable=may_exist, seconds=seconds)
            return self.session(created["id"])
        except StarciteError as error:
            if not may_exist or error.code != "session_exists":
                raise
            # A client without a token has no users to keep apart.
            if "owner" in fields and self._has_token:
                session._get_owned(fields["owner"], accepted_owners)
            # The server may still copy the events of a fork.
            while "fork" in fields:
                made = session.get()
                if made["last_seq"] >= made.get("forked_from", {"seq": 0})["seq"]:
                    break
                time.sleep(0.2)
        return session

    def list(
        self,
        limit: int | None = None,
        *,
        metadata: Mapping[str, str] = {},
        **filters: Unpack[t.SessionFilters],
    ) -> Generator[t.Session, None, None]:
        """Yields up to `limit` of the sessions that the token reaches, by id or with the most `recent` activity first.

        `metadata`, `owner` and `forked_from` are filters, and an unusable value such as `None` is an error. `archived`
        selects hidden sessions. `include` adds the newest event of each session."""
        wanted = core.list_parameters(metadata, filters)
        # The server's `owner` does not compare the tenant.
        owner = filters.get("owner")
        while limit is None or limit > 0:
            wanted["limit"] = str(min(limit or 100, 100))
            page = self._request("GET", session_path(), query=wanted)
            sessions = [session for session in page["sessions"] if not owner or core.is_owned(session, owner)]
            yield from sessions
            if page["next_cursor"] is None:
                return
            wanted["cursor"] = page["next_cursor"]
            limit = limit and limit - len(sessions)

    def changes(self) -> Generator[dict[str, Any], None, None]:
        """Yields changes to all sessions, without replay. The `kind` `open` marks each new connection: list the
        sessions when it arrives."""
        return self._stream("/v1/changes", {}, opening={"kind": "open"}, spread_seconds=core.CHANGES_SPREAD_SECONDS)

    def feed(
        self,
        name: str,
        *,
        types: core.Types = None,
        start: Literal["beginning", "now"] | None = None,
        inherited: bool | None = None,
        pattern: str | None = None,
        lease_seconds: float | None = None,
        worker: str | None = None,
    ) -> Generator[FeedChange, None, None]:
        """Yields the changes of all sessions, at least once and in each session's order. Creates the feed unless it
        exists. A change is acknowledged once the loop requests the next one.

        `types` selects events, and `pattern` session ids, such as `chats/*`. With `inherited`, a fork also yields its
        source's events. Another worker takes over after `lease_seconds` of silence, by default 10. A worker that
        restarts with the same `worker` name continues at once."""
        path = feed_path(name)
        settings = feed_settings(types, lease_seconds, start=start, inherited=inherited, pattern=pattern)
        self._request("PUT", path, settings)
        names = Local(current_owner, partial(secrets.token_hex, 12))
        while True:
            claim = {"worker": worker or names.get(), "wait_ms": WAIT_SECONDS * 1000}
            try:
                batch = self._request("POST", f"{path}/claim", claim, held_seconds=WAIT_SECONDS)
            except StarciteError as error:
                if error.code != "already_claimed" and not core.is_unavailable(error):
                    raise
                time.sleep(0.1)
                continue
            if batch is None:
                continue
            lease = _Lease(self, path, batch)
            try:
                for change in changes_of(batch):
                    if not lease.is_held():
                        break
                    yield change
                    lease.through = change["cursor"]
                else:
                    lease.finish()
            finally:
                lease.close()

    def delete_feed(self, name: str) -> None:
        """Deletes a feed, if it exists. The next `feed` with this name starts anew."""
        self._request("DELETE", feed_path(name))

    def issue_token(self, **wanted: Unpack[t.TokenRequest]) -> t.IssuedToken:
        """Issues a token for a user or an agent, which lasts `ttl_seconds`, by default 600.

        `scopes` are the permitted operations, such as `session:read`. `session:post` allows appends outside runs.

        A user's token reaches the user's sessions and those of `owner_principal_ids`, or exactly `session_ids`.
        `None` or an empty list for `session_ids` is an error."""
        if "session_ids" in wanted and not wanted["session_ids"]:
            text = "`session_ids` must be a list of at least one id, or be left out"
            raise StarciteError("POST /v1/auth/issue", "invalid_issue_request", text)
        return cast(t.IssuedToken, self._request("POST", "/v1/auth/issue", wanted))

    def _ask_token(self, request: str, tries: core.Tries) -> str | None:
        if not callable(self._token):
            return core.checked_token(request, self._token)
        while (token := self._known_token) is None:
            try:
                fetched = self._token()
            except Exception as error:
                # A function that has never worked is more likely wrong than unavailable.
                if not self._has_fetched_token:
                    raise
                time.sleep(tries.pause_for_token(error))
                continue
            try:
                token = self._known_token = core.checked_token(request, fetched)
            except StarciteError as error:
                time.sleep(tries.pause_for_token(error))
            else:
                self._has_fetched_token = True
                break
        return token

    def _recover(self, error: StarciteError, tries: core.Tries, token: str | None) -> None:
        """Waits until the next try, or raises the error."""
        if callable(self._token):
            # An error page of one line fits into a header, so only the server rejects it.
            is_malformed = core.is_malformed_token(token)
            if (error.status == 401 or is_malformed) and self._known_token == token:
                self._known_token = None
            if is_malformed and error.status in (401, 431):
                time.sleep(tries.pause_for_token(core.no_token(error.request)))
                return
            if error.status == 401 and not tries.has_new_token:
                tries.has_new_token = True
                return
        time.sleep(tries.pause(error, len(self._urls)))

    def _request(self, method: str, path: str, body: bytes | Mapping[str, Any] | None = None, **options: Any) -> Any:
        """The answer as JSON; `None` if it is empty."""
        answer, _ = self._exchange(method, path, body, **options)
        return answer

    def _exchange(
        self,
        method: str,
        path: str,
        body: bytes | Mapping[str, Any] | None = None,
        *,
        query: dict[str, str] | None = None,
        is_repeatable: bool = True,
        seconds: float | None = None,
        held_seconds: float = 0.0,
        is_for_run: bool = False,
        lease_token: str | None = None,
        upload: Upload | None = None,
        tries: core.Tries | None = None,
    ) -> tuple[Any, Mapping[str, str]]:
        """The same with the headers of the response. `upload` returns the body of each attempt."""
        content = b"" if body is None else body if isinstance(body, bytes) else json.dumps(body).encode()
        tries, pool = tries or core.Tries(self._retry_seconds, is_repeatable), self._pools.get()
        watchdog = pool.watchdog
        while True:
            token = lease_token or self._ask_token(f"{method} {path}", tries)
            if self._is_closed:
                raise RuntimeError("Cannot send a request, as the client has been closed.")
            node = watchdog.nodes.current
            headers = core.headers(token)
            timeout = watchdog.timeout(held_seconds + (seconds or core.ANSWER_SECONDS), tries.failures)
            if upload is not None:
                headers["content-type"] = "application/x-ndjson"
            attempt = Attempt(method, path, query, headers, upload or content, timeout)
            try:
                response = pool.send(node, attempt, held_seconds, is_for_run)
            except httpx.TransportError as broken:
                error = core.lost(f"{method} {path}", broken)
            else:
                if response.is_success:
                    # What is not JSON comes from a proxy.
                    with suppress(ValueError):
                        return json.loads(response.content) if response.content else None, response.headers
                error = core.refusal(f"{method} {path}", response)
            watchdog.nodes.note_failure(node, error)
            self._recover(error, tries, token)

    def _stream(
        self,
        path: str,
        query: dict[str, str],
        *,
        is_tail: bool = False,
        opening: Any = None,
        answer: Answer | None = None,
        is_endless: bool = False,
        spread_seconds: float = 0.0,
        is_wanted: Callable[[], bool] = lambda: True,
    ) -> Generator[Any, None, None]:
        """The data of server-sent events. Goes on behind the last one when the connection breaks or ends, a tail in the
        same life. `opening` comes first on each connection. Another thread ends it through `is_wanted`.
        After the server has ended a stream, the next connection waits for a random part of `spread_seconds`."""
        request, tries = f"GET {path}", core.Tries(self._retry_seconds)
        tries.is_endless = is_endless
        last_id: str | None = None
        while is_wanted():
            token, owner = self._ask_token(request, tries), current_owner()
            watchdog = self._watchdog.get()
            node = watchdog.nodes.current
            headers = core.headers(token, "text/event-stream", last_id)
            timeout = watchdog.timeout(core.SILENCE_SECONDS, tries.failures)
            traced = tracing(partial(self._connector.watch, node)) if watchdog.is_enabled else None
            if self._is_closed:
                raise StarciteError(request, "closed", "the client was closed")
            try:
                # The garbage collector may close an abandoned stream at any time, even while a request holds the lock
                # of its connections. So each stream has connections of its own.
                with ExitStack() as watching, ExitStack() as connection:
                    wait = watching.enter_context(watchdog.watch(node))
                    http = connection.enter_context(self._connector.create_httpx())
                    opened = http.stream(
                        "GET", node.url + path, params=query, headers=headers, timeout=timeout, extensions=traced
                    )
                    response = connection.enter_context(opened)
                    if response.status_code == 204:
                        return
                    if response.status_code != 200:
                        response.read()
                        raise core.refusal(request, core.Response.of(response))
                    messages, has_begun, has_recovered = core.Decoder(), False, False
                    for chunk in response.iter_bytes():
                        wait.feed()
                        for message in messages.feed(chunk):
                            if has_begun:
                                if not has_recovered:
                                    has_recovered = True
                                    tries.reset()
                            else:
                                core.check_first(request, message)
                                if is_tail:
                                    # The next connections name the life of this one.
                                    query["created_at"] = core.life_of(request, response.headers)
                                has_begun = tries.is_endless = True
                                if opening is not None:
                                    yield opening
                            if "event" in message and core.is_end(request, message):
                                return
                            last_id = message.get("id", last_id)
                            if "data" in message:
                                yield json.loads(message["data"])
                        if not is_wanted():
                            return
                        if owner != current_owner():
                            # The new owner of the iterator reconnects, and leaves this connection to the old one.
                            connection.pop_all()
                            break
                        wait.resume(answer)
                if spread_seconds and has_begun and owner == current_owner():
                    time.sleep(random.uniform(0.0, spread_seconds))
                # A healthy node ends streams too, so the client stays with it.
                error = StarciteError(request, "connection_lost", "the stream ended")
            except httpx.TransportError as broken:
                error = core.lost(request, broken)
                watchdog.nodes.note_failure(node, error)
            except StarciteError as refused:
                error = refused
                watchdog.nodes.note_failure(node, error)
            self._recover(error, tries, token)


class _Endings:
    """Ends cancelled runs in the background, where a further cancellation does not reach them."""

    def __init__(self) -> None:
        #: The session of each task or thread.
        self._sessions: dict[Any, str] = {}

    def add(self, session: str, end: Callable[[], Any]) -> None:
        self.start(session, end)
        self.wait(session)

    def start(self, session: str, end: Callable[[], Any]) -> None:
        def try_to_end() -> None:
            # The run then lapses as `lost`, and the caller gets its cancellation.
            with suppress(Exception):
                end()

        self._sessions[start(try_to_end)] = session

    def wait(self, session: str | None = None) -> None:
        """Gives the runs of one session, or of all, a short time to end."""
        awaited = [task for task, id in self._sessions.copy().items() if session in (None, id)]
        finished(awaited, CANCELLED_END_SECONDS)
        for task in finished([*self._sessions], 0):
            self._sessions.pop(task, None)


class _Lease:
    """A worker's right to one batch of a feed. It is renewed in the background, with the worker's progress."""

    def __init__(self, client: Starcite, path: str, batch: Mapping[str, Any]) -> None:
        self._client, self._path, self._token = client, path, batch["token"]
        self._wake = {"wake_id": batch["wake_id"], "generation": batch["generation"]}
        self._seconds = batch["lease_ttl_ms"] / 1000
        self._held_until, self._has_ended = monotonic() + self._seconds, False
        #: The cursor of the last change that the worker has handled.
        self.through: str | None = None
        #: The last such cursor that the server has received. It counts even after the lease has ended.
        self._reported: str | None = None
        self._owner, self._ack_seconds = current_owner(), min(ACK_SECONDS, self._seconds / 3)
        self._ack_due_at = monotonic() + self._ack_seconds
        self._renewals = Repeated(self._renew, self._ack_seconds)

    def _acknowledge(self, done: bool) -> None:
        body, sent_at = {**self._wake, "through": self.through, "done": done}, monotonic()
        try:
            self._client._request("POST", f"{self._path}/ack", body, lease_token=self._token)
        except StarciteError as error:
            if error.code == "fenced":
                self._has_ended, self._reported = True, body["through"]
            elif not core.is_unavailable(error):
                raise
        else:
            self._held_until, self._reported = sent_at + self._seconds, body["through"]
        self._ack_due_at = monotonic() + self._ack_seconds

    def _renew(self) -> None:
        # A closed client raises RuntimeError. The next request of the loop reports any lasting error.
        with suppress(StarciteError, RuntimeError):
            self._acknowledge(False)

    def is_held(self) -> bool:
        """Whether no other worker can have the batch."""
        if self._is_inherited():
            return False
        # A worker that blocks its event loop also blocks the renewals in the background.
        if not self._has_ended and min(self._ack_due_at, self._held_until) <= monotonic():
            self._acknowledge(False)
        return not self._has_ended and monotonic() < self._held_until

    def _is_inherited(self) -> bool:
        """Whether this is a forked child, which leaves the batch to its parent."""
        return self._owner != current_owner()

    def finish(self) -> None:
        if not self._is_inherited():
            self._acknowledge(True)
        self._has_ended = True

    def close(self) -> None:
        """Hands the rest of the batch to the next worker. If that fails, the lease expires."""
        if self._is_inherited():
            return
        self._renewals.close()
        if self._has_ended and self._reported == self.through:
            return
        body, headers = {**self._wake, "through": self.through}, core.headers(self._token)
        url = self._client._watchdog.get().nodes.current.url + self._path
        # The garbage collector may call this while a request holds the lock of the client's connections.
        with self._client._connector.create_httpx() as http:
            for action in ("ack", "release"):
                with suppress(httpx.TransportError):
                    http.post(f"{url}/{action}", json=body, headers=headers, timeout=RELEASE_SECONDS)


class _UploadBody:
    """What each attempt of an upload sends."""

    def __init__(self, segment: Segment, streams: Callable[[], bool]) -> None:
        self._segment, self._streams, self._is_first = segment, streams, True
        #: The time from the first line of the latest attempt to its last.
        self.seconds = 0.0

    def next(self, has_input: Callable[[], bool]) -> Iterable[bytes] | bytes:
        """A stream for the first attempt. A retry sends the parts so far, and later parts go in the next upload."""
        is_first, self._is_first, self.seconds = self._is_first, False, 0.0
        if is_first and self._segment.is_open:
            return self._chunks(has_input)
        self._segment.end()
        return b"\n".join([*self._segment.texts, b""])

    def _chunks(self, has_input: Callable[[], bool]) -> Generator[bytes, None, None]:
        segment, change = self._segment, Signal(UPLOAD_CHECK_SECONDS)
        segment.on_part = segment.on_end = change.set
        count = 0
        began_at = checked_at = now = monotonic()
        # Only a response shows that the connection is alive. Uploads that start together should not end together.
        ends_at = now + core.ANSWER_SECONDS / 3 * random.uniform(0.5, 1.0)
        while True:
            # In this order, no part is missed.
            is_open, texts = segment.is_open, segment.texts[count:]
            if texts:
                count += len(texts)
                self.seconds = now - began_at
                yield b"\n".join([*texts, b""])
            if not is_open:
                return
            change.wait()
            if checked_at + UPLOAD_CHECK_SECONDS <= (now := monotonic()):
                checked_at = now
                if ends_at <= now or has_input() or not self._streams():
                    segment.end()


def _probe_body(_: object) -> Generator[bytes, None, None]:
    """Blank lines store nothing. The server sees the pause between them unless a proxy buffers the request."""
    yield b"\n"
    time.sleep(PROBE_PAUSE_SECONDS)
    yield b"\n"


class _Writer:
    """Sends the events of one handle in the background."""

    def __init__(self, client: Starcite, session: str, run: int | None = None) -> None:
        self._client, self._session, self._run = client, session, run
        self._append_path = session_path(session, "append")
        self._outboxes, self._is_for_run = Local(current_owner, partial(Outbox, run)), run is not None
        #: Whether a reader has asked the run to stop.
        self.is_stopped = False
        self._lingers_until = 0.0
        self._is_probing = False
        #: The task or thread of the latest probe.
        self.prober: Any = None

    def put(
        self,
        event: Mapping[str, Any],
        key: str | None = None,
        expected_seq: int | None = None,
        pipes: Iterable[Pipe] = (),
    ) -> Pending:
        """Takes an event."""
        members = dict(event)
        key = members.pop("idempotency_key", key)
        return self._enqueue(Pending([members], key=key, expected_seq=expected_seq, pipes=pipes))

    def begin_stream(self, type: str, fields: Mapping[str, Any]) -> Callable[[Mapping[str, Any]], Pending]:
        """Returns a function that takes a payload. The parts of a segment share one result, which follows its end."""
        pipe = Pipe()
        if "idempotency_key" in fields:
            return lambda payload: self.put({"type": type, "payload": payload, **fields}, pipes=[pipe])
        # An upload has no epoch.
        outbox, encoder, can_stream = self._outboxes.get(), PartEncoder(type, fields), "producer_epoch" not in fields
        self._lingers_until = 0.0
        if can_stream:
            self._probe_if_due()

        def put(payload: Mapping[str, Any]) -> Pending:
            text, segment = encoder.encode(payload), outbox.segment
            if segment is not None and segment.can_stream == can_stream and segment.add(text, pipe):
                return segment
            return self._enqueue(Segment(text, can_stream, pipe))

        return put

    def end_segment(self) -> None:
        self._outboxes.get().end_segment()

    def put_batch(self, events: Iterable[t.BatchEvent], key: str | None, expected_seq: int | None) -> Pending:
        """Takes events that stay in one request."""
        batch = [*events]
        known = t.BatchEvent.__required_keys__ | t.BatchEvent.__optional_keys__
        for place, event in enumerate(batch):
            if others := sorted(event.keys() - known):
                text = f"in `events[{place}]`, `{others[0]}` is not a member of an event in a batch"
                raise StarciteError(f"POST {self._append_path}", "invalid_event", text)
        return self._enqueue(Pending(batch, key=key, is_batch=True, expected_seq=expected_seq))

    def _enqueue(self, pending: Pending) -> Pending:
        outbox = self._outboxes.get()
        if outbox.put(pending):
            outbox.sender = start_brief(partial(self._send, outbox))
        return pending

    def flush(self) -> None:
        """Waits until the server has answered all that was put."""
        self.end_segment()
        if (sender := self._outboxes.get().sender) is not None:
            sender.join()

    def _send(self, outbox: Outbox) -> None:
        while (call := outbox.next()) is not None:
            try:
                if isinstance(call, Segment):
                    self._upload_or_linger(outbox, call)
                    if not call.texts:
                        outbox.stored([])
                        continue
                answer = self._post_call(outbox, call)
                receipts, stops = answer["events"], answer.get("stop", False)
            except BaseException as error:
                # Also where the process is being ended: others wait for these events.
                outbox.refused(error)
            else:
                self.is_stopped = self.is_stopped or stops
                outbox.stored(receipts)

    def _streams(self) -> bool:
        setting = self._client._streams_uploads
        return self._client._route.streams() if setting is None else setting

    def _upload_or_linger(self, outbox: Outbox, segment: Segment) -> None:
        """Ends the segment. The parts that it still has afterwards need a batch."""
        setting = self._client._streams_uploads
        if setting is None and segment.is_open and not (segment.can_stream and self._streams()):
            if segment.can_stream:
                self._probe_if_due()
            if (seconds := self._lingers_until - monotonic()) > 0:
                end = Signal(seconds)
                segment.on_end = end.set
                if segment.is_open:
                    end.wait()
            self._lingers_until = monotonic() + LINGER_SECONDS
        if segment.can_stream and (segment.is_open or setting) and self._streams():
            self._upload(outbox, segment)
        segment.end()

    def _upload(self, outbox: Outbox, segment: Segment) -> None:
        route, body = self._client._route, _UploadBody(segment, self._streams)
        producer, number = outbox.upload()
        path = self._append_path
        query = parameters(run=self._run, producer_id=producer, producer_seq=number)
        # Both calls share the knowledge that an attempt may have stored parts.
        tries = core.Tries(self._client._retry_seconds)
        send = partial(self._client._request, "POST", path, query=query, upload=body.next, tries=tries, is_for_run=True)
        refusal = None
        try:
            try:
                answer = send()
            except StarciteError as error:
                if not rejects_streams(error):
                    raise
                route.revoke()
                # The proxy may have passed on some parts, and only an upload can find out how many.
                answer = send()
        except StarciteError as error:
            answer, refusal = error.details, error
        self.is_stopped = self.is_stopped or answer.get("stop", False)
        outbox.uploaded(segment, answer.get("events", 0))
        if "events" in answer:
            route.uploaded(answer, 0.0 if segment.texts else body.seconds)
        if refusal and segment.texts and not (is_invalid(refusal) or rejects_streams(refusal)):
            raise refusal

    def _probe_if_due(self) -> None:
        if self._client._streams_uploads is None and not self._is_probing and self._client._route.claim_probe():
            self._is_probing = True
            self.prober = start(self._probe)

    def _probe(self) -> None:
        client, path = self._client, self._append_path
        query, once = parameters(producer_id=secrets.token_urlsafe(12), producer_seq=1), core.Tries(0)
        try:
            answer = client._request("POST", path, query=query, upload=_probe_body, tries=once, is_for_run=True)
            client._route.probed(answer)
        except Exception as error:
            # The batches report any error that concerns the caller.
            if isinstance(error, StarciteError) and (rejects_streams(error) or is_invalid(error)):
                client._route.probed({})
        finally:
            self._is_probing = False

    def _post_call(self, outbox: Outbox, call: Pending) -> Any:
        """The server's response, or the first receipts if another run has stored the call's key."""
        if (key := call.key) is None:
            return self._post(outbox.batch())
        if (call.is_batch or self._client._has_token) and (older := self._find_as_producer(call, key)):
            if run_of(older) != self._run:
                return self._first_receipts(call, key, older)
            # The server would let a batch continue a single event of this producer.
            if len(call.texts) > 1:
                self._first_receipts(call, key, older)
            return self._post(outbox.batch_as_producer(key))
        try:
            return self._post(outbox.batch())
        except StarciteError as error:
            if error.code not in KEY_CONFLICTS:
                raise
            stored = self._search(call, {"idempotency_key": key}, inf)
            if stored is None or run_of(stored) == self._run:
                raise
        return self._first_receipts(call, key, stored)

    def _find_as_producer(self, call: Pending, key: str) -> t.Event | None:
        """Version 0.7.0 sent these keys as producers, so the server does not know them as keys."""
        found = self._search(call, {"producer_id": key, "producer_seq": 1}, SEARCH_EVENTS + len(call.texts) - 1)
        if found is None:
            return None
        # A fork inherits events, but no keys.
        record = self._client._request("GET", session_path(self._session))
        return found if found["seq"] > record.get("forked_from", {"seq": 0})["seq"] else None

    def _search(self, call: Pending, marks: Mapping[str, object], count: float) -> t.Event | None:
        """The newest event with these members, among the last `count` of the type of the call's first event."""
        place = parameters(last=SEARCH_EVENTS)
        while call.texts and count > 0:
            try:
                page = self._read(parameters(searched_type(call.texts)) | place)
            except StarciteError as error:
                if core.is_unavailable(error):
                    raise
                # A token may lack the right to read. The append reports any other cause.
                break
            found: list[t.Event] = [event for event in page["events"] if marks.items() <= event.items()]
            if found:
                return found[-1]
            if page["previous_cursor"] is None:
                break
            place, count = parameters(before=page["previous_cursor"], limit=SEARCH_EVENTS), count - SEARCH_EVENTS
        return None

    def _first_receipts(self, call: Pending, key: str, first: t.Event) -> Any:
        """A response with the receipts of the append that begins with `first`, if it has the same content."""
        stored = [first]
        # One more event shows whether the stored batch is longer.
        while True:
            page = self._read(parameters(cursor=stored[-1]["seq"], limit=len(call.texts) + 1 - len(stored)))
            stored += page["events"]
            if page["next_cursor"] is None or len(stored) > len(call.texts):
                break
        own = [event for event in stored if event is first or event.get("producer_id") == key]
        if (receipts := first_receipts(call.texts, own, page["last_seq"])) is None:
            text = f"the key {key!r} was already used with different content, at seq {first['seq']}"
            raise StarciteError(f"POST {self._append_path}", "idempotency_conflict", text, 409)
        return {"events": receipts}

    def _read(self, query: dict[str, str]) -> t.EventPage:
        return cast(t.EventPage, self._client._request("GET", session_path(self._session, "events"), query=query))

    def _post(self, request: Request) -> Any:
        path = self._append_path
        try:
            return self._client._request("POST", path, request.guarded_body(), is_for_run=self._is_for_run)
        except StarciteError as error:
            if error.code != "expected_seq_conflict" or not error.may_be_done:
                raise
            # An earlier attempt may be what has moved the session on.
            try:
                page = self._read(parameters(cursor=request.expected_seq, limit=1))
            except StarciteError as unread:
                raise error from unread
            if not any(request.begins_with(event) for event in page["events"]):
                error.may_be_done = False
                raise
        # The server recognizes the retry, and responds with the first receipts.
        return self._client._request("POST", path, request.body)


class Session:
    """The handle of the session `id`. Several handles of one session are independent."""

    def __init__(self, client: Starcite, id: str) -> None:
        self.id = id
        self._client = client
        self._writer = _Writer(client, id)

    def _ask(self, method: str, *parts: object, body: Any = None, **options: Any) -> Any:
        return self._client._request(method, session_path(self.id, *parts), body, **options)

    def get(self) -> t.Session:
        """Reads the session's record."""
        record: t.Session = self._ask("GET")
        return record

    def _get_owned(self, owner: t.Owner, accepted: Sequence[t.Owner]) -> t.Session:
        """The same, but refuses the session of another owner."""
        record = self.get()
        if not core.is_owned(record, owner, *accepted):
            # The message may reach the user, so it does not name the real owner.
            text = f"the session {self.id!r} does not belong to {owner['type']}:{owner['id']}"
            raise StarciteError(f"GET {session_path(self.id)}", "wrong_owner", text, 403)
        return record

    def _get_life(self, created_at: str | None) -> t.Session:
        """The same, but refuses another life of the id."""
        record = self.get()
        if created_at is not None and created_at != record["created_at"]:
            # The server also recognizes a time that has lost its microseconds.
            page = self.events(cursor=record["last_seq"], limit=1, created_at=created_at)
            if page["created_at"] != record["created_at"]:
                raise core.other_life(f"GET {session_path(self.id)}", created_at)
        return record

    def update(self, **changes: Unpack[t.SessionChange]) -> t.Session:
        """Updates the title, the metadata (by key) or the expiry. `None` removes the title or the expiry. In metadata
        it is a value, and `remove_metadata` removes keys. `expected_version` is the `version` that the session must
        have."""
        is_repeatable = changes.get("expected_version") is None
        return cast(t.Session, self._ask("PATCH", body=changes, is_repeatable=is_repeatable))

    def archive(self) -> t.Session:
        """Hides the session from lists."""
        return cast(t.Session, self._ask("POST", "archive"))

    def unarchive(self) -> t.Session:
        """Shows the session in lists again."""
        return cast(t.Session, self._ask("POST", "unarchive"))

    def close(self) -> t.Session:
        """Closes the session to further appends."""
        return cast(t.Session, self._ask("POST", "close"))

    def delete(self, *, forks: bool = False) -> t.Deleted:
        """Deletes the session with its events, and with `forks` also its forks."""
        # A repetition must not delete a later session with the same id.
        created_at = (self.get())["created_at"]
        wanted = parameters(created_at=created_at, forks="true" if forks else None)
        return cast(t.Deleted, self._ask("DELETE", query=wanted))

    def redact(
        self, first: int, last: int | None = None, *, forks: bool = True, created_at: str | None = None
    ) -> t.Redactions:
        """Erases the content of the events `first` to `last`, and returns the session's receipt. With `forks`, it
        also erases them in all forks that have them."""
        # A retry must not reach a later session with the same id.
        created_at = created_at or (self.get())["created_at"]
        wanted = parameters(created_at=created_at, forks="false" if forks is False else "true")
        body = {"from": first, "to": first if last is None else last}
        return cast(t.Redactions, self._ask("POST", "redact", body=body, query=wanted))

    def redactions(self) -> t.Redactions:
        """The receipt of the session's redactions, which reports the progress of erasure."""
        return cast(t.Redactions, self._client._request("GET", "/v1/redactions/" + quote(self.id, safe="")))

    def fork(self, seq: int | None = None, *, id: str | None = None, **fields: Unpack[t.SessionInput]) -> Session:
        """Creates a session that starts with the events up to `seq`, or with all. It takes the options of `create`."""
        return self._client._create(id, {**fields, "fork": {"session": self.id, "seq": seq}})

    def append(
        self,
        type: str,
        payload: Mapping[str, Any],
        *,
        key: str | None = None,
        expected_seq: int | None = None,
        **fields: Unpack[t.EventInput],
    ) -> t.Receipt:
        """Appends an event exactly once. The session stores one event for each `key`, from any client and in any
        run. `expected_seq` is the `last_seq` that the session must have.

        With a token, the server refuses any `actor` but the token's principal. `metadata`, `refs` and `source` are for
        your application."""
        pending = self._writer.put({"type": type, "payload": payload, **fields}, key, expected_seq)
        (receipt,) = result(pending)
        return cast(t.Receipt, receipt)

    def append_batch(
        self, events: Iterable[t.BatchEvent], *, key: str | None = None, expected_seq: int | None = None
    ) -> list[t.Receipt]:
        """Appends 1 to 1,000 events exactly once. The server stores all of them in a row, or none."""
        pending = self._writer.put_batch(events, key, expected_seq)
        return cast(list[t.Receipt], result(pending))

    def events(
        self,
        *,
        types: core.Types = None,
        exclude_types: core.Types = None,
        join_across: bool = False,
        join_ignore: core.Types = None,
        created_at: str | None = None,
        **wanted: Unpack[t.PageParameters],
    ) -> t.EventPage:
        """Returns a page of up to `limit` events: after `cursor`, the `last` ones, or those `before` a seq. The last
        two take as many requests as the page needs. `created_at` is that of the session that the seq came from.

        `types` selects events, such as `tool.*`, and `exclude_types` then hides some. `join` is the path of a string in
        the payload, such as `text`. It merges consecutive events that differ only there, or in the members of
        `join_ignore`. With `join_across`, it also merges across hidden events. `first_seq` to `seq` then spans those
        too: never redact that range.

        `max_bytes` bounds the size of the page, which then takes one request."""
        view = core.view_parameters(types, exclude_types, join_across, join_ignore)
        return self._events(view | parameters(created_at=created_at, **wanted))

    def _events(self, query: dict[str, str]) -> t.EventPage:
        count = query.get("last", query.get("limit", str(PAGE_EVENTS_DEFAULT)))
        limit = query.get("limit", count)
        is_backwards = "cursor" not in query and ("last" in query) != ("before" in query)
        is_valid = all(number.isdecimal() and int(number) > 0 for number in (count, limit))
        # The server explains what is invalid. Payloads alone have no seq to continue from.
        if not is_backwards or not is_valid or "view" in query or "max_bytes" in query:
            return self._page(query)
        shown = {name: value for name, value in query.items() if name not in ("last", "before", "limit")}
        page = self._read_backwards(int(count), query.get("before"), shown)
        if int(limit) < len(page["events"]):
            del page["events"][int(limit) :]
            page["next_cursor"] = page["events"][-1]["seq"]
        return page

    def _read_backwards(self, count: int, before: str | None, shown: dict[str, str]) -> t.EventPage:
        """The `count` events before a seq, or before the end. One request's scan is bounded."""
        join = shown.get("join", "")
        # One more event proves that the oldest joined event is whole.
        needed = count + 1 if join else count
        most = min(needed, PAGE_EVENTS_MAX)
        place = parameters(last=most) if before is None else parameters(before=before, limit=most)
        page = self._page({**shown, **place})
        newest_first, created_at = page["events"][::-1], page["created_at"]
        edge, start_checked = page["previous_cursor"], 0
        while edge is not None and len(newest_first) < needed:
            # The edge may cut a joined event. The next page then overlaps this one by an event, so that the server
            # decides whether both sides belong together.
            start = first_seq(newest_first[-1]) if newest_first else 0
            overlap = 1 if join and start != start_checked and ("join_across" in shown or start == edge) else 0
            if len(newest_first) == count and not overlap:
                break
            most = min(needed - len(newest_first) + overlap, PAGE_EVENTS_MAX)
            end = start + 1 if overlap else edge
            older = self._page({**shown, **parameters(before=end, limit=most, created_at=created_at)})
            beginning = older["events"].pop() if overlap else None
            if beginning is not None and first_seq(beginning) < start:
                shared = self._page(parameters(cursor=start - 1, limit=1, created_at=created_at))
                prepend(newest_first[-1], beginning, shared["events"][0], join)
            newest_first += reversed(older["events"])
            start_checked = start
            edge = older["previous_cursor"]
        page["events"] = newest_first[:count][::-1]
        page["previous_cursor"] = first_seq(page["events"][0]) if count < len(newest_first) else edge
        return page

    def _page(self, query: dict[str, str]) -> t.EventPage:
        """One request's page."""
        path = session_path(self.id, "events")
        page, headers = self._client._exchange("GET", path, query=query)
        page["created_at"] = core.life_of(f"GET {path}", headers)
        return cast(t.EventPage, page)

    def turns(
        self,
        *,
        last: int | None = 50,
        question_type: str = "message",
        answer_type: str = "token",
        join: str = "text",
        created_at: str | None = None,
    ) -> list[ChatTurn]:
        """Returns a model's history: up to `last` questions and answers, or all with `None`, oldest first. The list
        begins and ends with a question, unless it is empty.

        A question is the `text` of an event of `question_type`. An answer is the text in all of a run's events of
        `answer_type`, whatever was stored between them. It stands where its run started, or after a question that the
        run stored before its first token. Blank answers are omitted.

        `join` is the path of the text in parts of your own form. The chunks of common providers need none. An answer
        in which no text is found raises `invalid_event`."""
        history = History(self.id, last, question_type, answer_type, join)
        shown = parameters([question_type, answer_type, "run.started"], join=join, created_at=created_at)
        # A question and its answer usually take three events.
        limit = PAGE_EVENTS_MAX if last is None else min(2 * last, PAGE_EVENTS_MAX)
        place = parameters(last=limit)
        while True:
            page = self._page({**shown, **place})
            shown["created_at"] = page["created_at"]
            history.prepend(self._unjoined(page, question_type))
            if page["previous_cursor"] is None or history.is_complete():
                return history.finish()

            limit = min(4 * limit, PAGE_EVENTS_MAX)
            place = parameters(before=page["previous_cursor"], limit=limit)

    def _unjoined(self, page: t.EventPage, type: str) -> list[t.Event]:
        """The events of a page, with those of one type as they were stored. `join` merges consecutive questions too."""
        events: list[t.Event] = []
        for event in page["events"]:
            if event["type"] != type or first_seq(event) == event["seq"]:
                events.append(event)
                continue

            cursor: int | None = first_seq(event) - 1
            while cursor is not None and cursor < event["seq"]:
                limit = min(event["seq"] - cursor, PAGE_EVENTS_MAX)
                parts = self._page(parameters(type, cursor=cursor, limit=limit, created_at=page["created_at"]))
                events += [part for part in parts["events"] if part["seq"] <= event["seq"]]
                cursor = parts["next_cursor"]
        return events

    def follow(
        self,
        cursor: int | None = None,
        *,
        last: int | None = None,
        types: core.Types = None,
        exclude_types: core.Types = None,
        join: str | None = None,
        join_across: bool = False,
        join_ignore: core.Types = None,
        created_at: str | None = None,
    ) -> Generator[t.Event, None, None]:
        """Yields the events after `cursor`, the `last` ones or all, and then live events until the session is closed.
        Raises `EventsGone` if the id has been reused. The other options are those of `events`."""
        view = core.view_parameters(types, exclude_types, join_across, join_ignore)
        return self._follow(view | parameters(cursor=cursor, last=last, join=join, created_at=created_at))

    def _follow(self, query: dict[str, str], starts_in_answer: bool = False) -> Generator[t.Event, None, None]:
        answer = Answer(shows(query, "run.ended"), starts_in_answer)
        # A tail may give up its search for the last events.
        reads_first = query.get("last", "0") != "0" and not query.keys().isdisjoint(("types", "exclude_types", "join"))
        if reads_first:
            page = self._events(query)
            for event in page["events"]:
                answer.note(event)
                yield event
            del query["last"]
            query.update(cursor=str(core.scanned_seq(page)), created_at=page["created_at"])
        path = session_path(self.id, "tail")
        events = self._client._stream(path, query, is_tail=True, answer=answer, is_endless=reads_first)
        try:
            for event in events:
                answer.note(event)
                yield event
        finally:
            events.close()

    def run(self, worker: str | None = None, *, resumable: bool = False, **fields: Unpack[t.RunInput]) -> Run:
        """Returns a context manager that starts, renews and ends a run. `worker` is a name for readers.

        `takeover` ends an active run, instead of failing with `run_active`. After a crash, the run is `lost` within
        `ttl_seconds`, by default 30, and the server appends the payload `on_lost`. A `resumable` run is left in the
        same way after a cancellation, so that another worker resumes it."""
        return Run(self, {**fields, "worker": worker}, resumable)

    def answer(
        self,
        since: int | None = None,
        *,
        types: core.Types = None,
        exclude_types: core.Types = None,
        join: str | None = None,
        join_across: bool = False,
        join_ignore: core.Types = None,
        created_at: str | None = None,
    ) -> Generator[dict[str, Any], None, None]:
        """Yields the payloads of the active run, from its first one to its end. With `since`, it starts with the runs
        that have ended after that seq."""
        record = self._get_life(created_at)
        run = record.get("run")
        view = core.view_parameters(types, exclude_types, join_across, join_ignore)
        shown = with_run_bounds(view) | parameters(join=join, created_at=record["created_at"])
        # Every run before this seq has ended. One that a fork cut through has no event that says so.
        end = run["seq"] if run else record["last_seq"]
        cursor = self._first_run_after(since, record["created_at"]) if since is not None and since < end else None
        while cursor is not None and cursor < end:
            page = self._page({**shown, **parameters(cursor=cursor, limit=PAGE_EVENTS_MAX)})
            for event in page["events"]:
                if event["seq"] <= end and core.is_part_of_answer(event) and shows(view, event["type"]):
                    yield event["payload"]
            cursor = page["next_cursor"]
        if not run:
            return
        events = self._follow({**shown, "cursor": str(end)}, starts_in_answer=True)
        try:
            for event in events:
                if event["type"] == "run.ended" and is_run_event(event) and event["payload"].get("run") == run["run"]:
                    return
                if core.is_part_of_answer(event) and shows(view, event["type"]):
                    yield event["payload"]
        except StarciteError as error:
            # An answer ends with its session.
            if error.code != "session_not_found":
                raise
        finally:
            events.close()

    def _first_run_after(self, since: int, created_at: str) -> int | None:
        """The seq that began the first run with an event after `since`; `None` if there is none."""
        cursor: int | None = since
        while cursor is not None:
            page = self._page(parameters(cursor=cursor, limit=PAGE_EVENTS_MAX, created_at=created_at))
            for event in page["events"]:
                if is_run_event(event) and event["type"] == "run.started":
                    return event["seq"]
                if "starcite_run" in event.get("metadata", {}):
                    return self._run_started_before(event["seq"], created_at) or since
            cursor = page["next_cursor"]
        return None

    def _run_started_before(self, seq: int, created_at: str) -> int | None:
        before: int | None = seq
        while before is not None:
            page = self._page(parameters("run.started", before=before, limit=1, created_at=created_at))
            for event in filter(is_run_event, page["events"]):
                return event["seq"]
            before = page["previous_cursor"]
        return None

    def stop(self, reason: str | None = None) -> bool:
        """Requests that the active run stop. Returns whether there is one."""
        run = self._ask("GET", "runs", "current")
        # By its number, so that a repetition does not stop the next one.
        return run is not None and self._ask("POST", "runs", run["run"], "stop", body={"reason": reason}) is not None


class Run:
    """An answer that is being written. It ends with its with-statement: `done`, `failed` if that raises, or `stopped`
    if a reader has asked for it. A timeout, Ctrl+C or any other cancellation ends it as `failed` with the reason
    `cancelled`, unless it is `resumable`."""

    def __init__(self, session: Session, fields: Mapping[str, Any], is_resumable: bool) -> None:
        self._session, self._fields, self._is_resumable = session, fields, is_resumable

    def __enter__(self) -> Run:
        self._endings = self._session._client._endings.get()
        begun = self._begin()
        self.id: int = begun["run"]
        self._owner = current_owner()
        self._writer = _Writer(self._session._client, self._session.id, self.id)
        self._renewing = Repeated(self._renew, (self._fields.get("ttl_seconds") or 30) / 3)
        self._seq, self._is_active = begun["seq"], True
        self._watching: Any = None
        return self

    def __exit__(self, _: type[BaseException] | None, error: BaseException | None, __: TracebackType | None) -> bool:
        # A forked child leaves the run to its parent.
        if self._owner != current_owner() or not self._is_active:
            return False
        if core.is_stop(error):
            error = None
        if error is not None and not isinstance(error, Exception):
            self._leave()
            self._endings.wait(self._session.id)
            return False

        self._deactivate()
        end = partial(self._end, has_failed=error is not None)
        try:
            end()
        except StarciteError:
            # What the block raised says more.
            if error is None:
                raise
        except BaseException as interruption:
            if not isinstance(interruption, Exception):
                self._endings.add(self._session.id, end)
            raise
        return error is None

    def _begin(self) -> Any:
        session = self._session
        self._endings.wait(session.id)
        # The key lets the server recognize a repetition.
        wanted = {"idempotency_key": secrets.token_urlsafe(12), **self._fields}
        if (abandoned := session._client._abandoned.pop(session.id, None)) is not None:
            try:
                # The renewal ensures that the takeover ends this run, and not that of another worker.
                session._ask("POST", "runs", abandoned, "renew")
                wanted["takeover"] = True
            except StarciteError as error:
                if core.is_unavailable(error):
                    raise
        try:
            return session._ask("POST", "runs", body=wanted)
        except BaseException as error:
            if not isinstance(error, Exception) and not self._is_resumable:
                self._endings.add(session.id, partial(self._end_unseen, wanted))
            raise

    def _end_unseen(self, wanted: Mapping[str, Any]) -> None:
        """Ends the run that a cancelled request may have started. A repetition finds it, and replaces no other run."""
        repeated, tries = {**wanted, "takeover": None}, core.Tries(CANCELLED_END_SECONDS)
        begun = self._session._ask("POST", "runs", body=repeated, tries=tries)
        self._session._ask("POST", "runs", begun["run"], "end", body=CANCELLED)

    def _deactivate(self) -> None:
        self._renewing.close()
        self._is_active = False

    def _leave(self) -> None:
        """Ends a cancelled run, or leaves a resumable one to be lost. Nobody resumes what a reader has stopped."""
        self._deactivate()
        if self.is_stopped or not self._is_resumable:
            self._endings.start(self._session.id, partial(self._end, is_cancelled=True))
            return
        abandoned = self._session._client._abandoned
        abandoned[self._session.id] = self.id
        if len(abandoned) > ABANDONED_RUNS_MAX:
            abandoned.popitem(last=False)

    def _end(self, has_failed: bool = False, is_cancelled: bool = False) -> None:
        self._writer.flush()
        body = {"status": "failed" if has_failed else "stopped" if self.is_stopped else "done"}
        if is_cancelled and not self.is_stopped:
            body = CANCELLED
        self._session._ask("POST", "runs", self.id, "end", body=body)

    @property
    def is_stopped(self) -> bool:
        """Whether a reader has asked the run to stop."""
        return self._writer.is_stopped

    def append(
        self,
        type: str,
        payload: Mapping[str, Any],
        *,
        key: str | None = None,
        expected_seq: int | None = None,
        **fields: Unpack[t.EventInput],
    ) -> t.Receipt:
        """Stores an event of the answer, once. Raises `RunStopped` after that if a reader has asked the run to stop."""
        event = {"type": type, "payload": payload, **fields}
        (receipt,) = self._stored(self._writer.put(event, key, expected_seq))
        return receipt

    def append_batch(
        self, events: Iterable[t.BatchEvent], *, key: str | None = None, expected_seq: int | None = None
    ) -> list[t.Receipt]:
        """Stores 1 to 1,000 events of the answer in a row, or none. Raises `RunStopped` as `append` does."""
        return self._stored(self._writer.put_batch(events, key, expected_seq))

    def pipe(self, stream: Iterable[Any], type: str = "token", **fields: Unpack[t.EventInput]) -> str:
        """Appends the parts of a stream as they arrive, and returns their text. A string or UTF-8 bytes become
        `{"text": ...}`. A part can also be a payload, or an object of the `openai` or `anthropic` package. Empty parts
        are skipped.

        If a part cannot be stored, `pipe` raises its error and sends no later part. After a part whose `type` is
        `error` or `response.failed`, it raises `model_failed`."""
        # A thread needs a watcher only here, because uploads and lingering batches report a stop late.
        if self._watching is None and self._session._client._streams_uploads is not False:
            self._watching = start(self._watch)
        parts, writer = Parts(), self._writer
        sent: deque[Pending] = deque()
        failure = None
        try:
            put = writer.begin_stream(type, fields)
            for part in stream:
                payload = parts.payload(part)
                if payload is None:
                    continue
                pending = put(payload)
                if not sent or sent[-1] is not pending:
                    sent.append(pending)
                if writer.is_stopped or (failure := failure_of(payload)) is not None:
                    break
                while len(sent) > SEGMENTS_MAX or (len(sent) > 1 and sent[0].done()):
                    self._stored(sent.popleft())
            writer.end_segment()
            while sent:
                self._stored(sent.popleft())
            if failure is not None:
                raise StarciteError("pipe()", "model_failed", f"the model has failed: {failure}")
        except BaseException:
            writer.end_segment()
            # A model would go on writing.
            close(stream)
            raise
        return parts.finish()

    def _stored(self, pending: Pending) -> list[t.Receipt]:
        receipts = result(pending)
        if self.is_stopped:
            raise RunStopped
        return cast(list[t.Receipt], receipts)

    def _renew(self) -> None:
        try:
            answer = self._session._ask("POST", "runs", self.id, "renew")
            if not answer.get("stop"):
                return
            self._writer.is_stopped = True
        except Exception as error:
            if not isinstance(error, StarciteError) or error.code not in ("run_ended", "session_not_found"):
                return  # The next one may succeed.
            self._renewing.close()

    def _watch(self) -> None:
        """Learns at once that the run shall stop, that another has taken its place, or that its session is gone."""
        session, query = self._session, parameters(["run.stop_requested", "run.ended"], cursor=self._seq)
        path = session_path(session.id, "tail")
        events = session._client._stream(path, query, is_tail=True, is_wanted=lambda: self._is_active)
        try:
            for event in events:
                if is_run_event(event) and event["payload"].get("run") == self.id:
                    self._writer.is_stopped |= event["type"] == "run.stop_requested"
                    self._writer.end_segment()
                    return
        except Exception as error:
            # After any other error, the responses to appends and renewals report a stop, only later.
            if isinstance(error, StarciteError) and error.code in ("session_not_found", "resume_invalidated"):
                self._writer.end_segment()
                # A stale cursor does not prove that the run has ended, but a refused renewal does.
                self._renew()
        finally:
            events.close()
