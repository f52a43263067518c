"""What both clients share: errors, pauses, parameters and server-sent events. Nothing here does IO."""

from __future__ import annotations

import json
import math
import random
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple, TypeGuard
from urllib.parse import quote
from uuid import UUID

import httpx

from .types import Event, EventPage

VERSION = "0.8.0"
#: Seconds until a request counts as lost. The server answers within 10.
ANSWER_SECONDS = 15.0
#: Seconds of silence until a stream counts as lost. The server sends a comment after 5.
SILENCE_SECONDS = 25.0
#: The same for the copy of a session's events.
FORK_SECONDS = 600.0
#: A node ends all its streams of changes at once, and each client then lists its sessions. They reconnect at random
#: times within so many seconds.
CHANGES_SPREAD_SECONDS = 3.0
#: A request fails after so many unverifiable certificates in a row, or one for each URL. A balancer may have better
#: nodes.
CERTIFICATE_TRIES = 3
#: The header in which a page or a tail names the life of its session.
LIFE_HEADER = "starcite-created-at"
#: The path of subscriptions, and so of feeds. Their errors have the form of Durable Streams.
SUBSCRIPTIONS = "/v1/stream/__ds/subscriptions/"

#: Refusals after which the request may still be carried out.
UNKNOWN_OUTCOMES = {"internal_error", "raft_timeout", "raft_unavailable", "connection_lost"}
#: The server's codes with a status from 500 on after which nothing was carried out.
SURE_REFUSALS = {
    "cluster_upgrading",
    "cluster_divided",
    "cluster_not_open",
    "issuer_unavailable",
    "archive_read_unavailable",
    "event_gap_detected",
}

#: The statuses below 500 with which a proxy gives up on a request. They count like its 502.
PROXY_TIMEOUTS = (408, 499)
#: Statuses after which another try may help. `None` stands for a connection that was lost.
PASSING = {None, 429, *PROXY_TIMEOUTS, *range(500, 600)}

Types = str | Iterable[str] | None
Token = str | Callable[[], str] | None
AsyncToken = str | Callable[[], str | Awaitable[str]] | None


class Response(NamedTuple):
    """A whole response. That of httpx costs a fifth of an append."""

    status: int
    #: By names in lower case.
    headers: Mapping[str, str]
    content: bytes

    @classmethod
    def of(cls, response: httpx.Response) -> Response:
        return cls(response.status_code, response.headers, response.content)

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300


class StarciteError(Exception):
    """A request that failed. Programs branch on `code`: docs/reference/errors.md lists the server's codes.
    `connection_lost` says that no answer came, `no_token` that the token is unusable, `bad_url` that the URL is,
    `bad_certificate` that the client cannot verify the server, and `wrong_owner` that a session belongs to another
    than the `owner` of the call. `model_failed` says that a piped stream has reported a failure.

    The error also has the `message`, the HTTP `status`, the `request`, and the server's whole response as `details`.
    If `may_be_done` is true, the request may have taken effect."""

    def __init__(
        self,
        request: str,
        code: str,
        message: str,
        status: int | None = None,
        details: Mapping[str, Any] | None = None,
    ) -> None:
        # All of them are arguments of the exception, so that it can be pickled.
        super().__init__(request, code, message, status, details)
        self.request = request
        self.code = code
        self.message = message
        self.status = status
        #: The server's whole answer, such as `active` beside `run_active`.
        self.details = details or {}
        #: Whether the request may have been carried out all the same.
        self.may_be_done = code in UNKNOWN_OUTCOMES
        #: Seconds that the server asks to wait.
        self.retry_after = 0.0

    def __str__(self) -> str:
        return f"{self.request}: {self.code}: {self.message}"


class EventsGone(StarciteError):
    """The events after a cursor do not exist (`cursor_expired`), or the cursor is not one of this session
    (`resume_invalidated`): it has no such seq, or it was created later under the same id. Follow again with
    `cursor=error.next_cursor`."""

    @property
    def next_cursor(self) -> int:
        return int(self.details["next_cursor"])


class RunStopped(Exception):
    """A reader has asked the run to stop. The run's with-statement ends quietly with it."""


def is_stop(error: BaseException | None) -> bool:
    """Whether the error is a stop and nothing else. A task group wraps the errors of its tasks."""
    if isinstance(error, BaseExceptionGroup):
        return error.split(RunStopped)[1] is None
    return isinstance(error, RunStopped)


def lost(request: str, error: httpx.TransportError) -> StarciteError:
    """The error of a request without an answer."""
    text = f"{type(error).__name__}: {error}".rstrip(": ")
    if isinstance(error, httpx.UnsupportedProtocol):
        return StarciteError(request, "bad_url", text)
    if isinstance(error, httpx.ConnectError) and "CERTIFICATE_VERIFY_FAILED" in text:
        advice = "name a private CA in STARCITE_CA_FILE or ca_file"
        text = f"cannot verify the certificate of {error.request.url.netloc.decode()}: {error}; {advice}"
        return StarciteError(request, "bad_certificate", text)
    failure = StarciteError(request, "connection_lost", text)
    # Nothing was sent where there was no connection.
    failure.may_be_done = not isinstance(error, (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout))
    return failure


def is_unavailable(error: StarciteError) -> bool:
    """Whether the server or the network has failed, so that the same request may succeed later."""
    return error.status in PASSING and error.code not in ("no_token", "bad_url")


def checked_token(request: str, token: object) -> str | None:
    """The token without surrounding whitespace. Raises `no_token` if a header cannot hold it."""
    if not token:
        return None
    text = str(token).strip()
    if not (text.isascii() and text.isprintable()):
        raise no_token(request)
    return text


def is_malformed_token(token: str | None) -> bool:
    """Whether it has characters that RFC 6750 allows in no bearer token."""
    return token is not None and not re.fullmatch(r"[\w.~+/=-]+", token)


def no_token(request: str) -> StarciteError:
    """The message omits the text, which may contain a secret."""
    return StarciteError(request, "no_token", "the token has invalid characters; it may be an endpoint's error page")


def refusal(request: str, response: Response) -> StarciteError:
    """The error that a response tells."""
    status = response.status
    try:
        details = json.loads(response.content)
        if SUBSCRIPTIONS in request and isinstance(details["error"], dict):
            details = {**details["error"], "error": str.lower(details["error"]["code"])}
        code, message = details["error"], details["message"]
        # Gateways send JSON too, some with the same members.
        is_own = re.fullmatch("[a-z_]+", code) and isinstance(message, str) and _is_servers_status(status, code)
    except (ValueError, TypeError, KeyError):
        is_own = False
    if not is_own:
        error = foreign(request, response)
    elif code == "resume_invalidated":
        error = EventsGone(request, code, message, status, {"next_cursor": 0, **details})
    else:
        error = StarciteError(request, code, message, status, details)
        error.may_be_done = status >= 500 and code not in SURE_REFUSALS
    # A gateway may send a date instead.
    seconds = response.headers.get("retry-after", "")
    error.retry_after = float(seconds) if seconds.isdecimal() else 0.0
    return error


def _is_servers_status(status: int, code: str) -> bool:
    """Whether the server itself can respond with this status."""
    if status in PROXY_TIMEOUTS:
        return (status, code) == (408, "request_timeout")
    return status <= 500 or status == 503


def foreign(request: str, response: Response) -> StarciteError:
    """The error for a proxy's response. A proxy that gives up does not know what the server did."""
    status = response.status
    error = StarciteError(request, "bad_answer", response.content.decode(errors="replace")[:200], status)
    error.may_be_done = response.is_success or status >= 500 or status in PROXY_TIMEOUTS
    return error


def life_of(request: str, headers: Mapping[str, str]) -> str:
    """The `created_at` of a response's session. Without it, a reader could continue in a later session of that id."""
    if LIFE_HEADER not in headers:
        text = f"the response lacks the header {LIFE_HEADER}; a proxy must pass it on"
        raise StarciteError(request, "bad_answer", text, 200)
    return headers[LIFE_HEADER]


def other_life(request: str, created_at: str) -> EventsGone:
    """The error for a cursor of a session whose id is used again."""
    text = f"the session created at {created_at} is gone, and another has its id; go on with cursor=0"
    return EventsGone(request, "resume_invalidated", text, 409, {"next_cursor": 0})


def is_run_event(event: Event) -> bool:
    """Whether the server wrote this event to begin, stop or end a run. Any client can append an event of the same
    type, which means nothing for the run."""
    has_type = event["type"] in ("run.started", "run.stop_requested", "run.ended")
    metadata = event.get("metadata", {})
    return has_type and "starcite_run" in metadata and "starcite_client" not in metadata


def is_part_of_answer(event: Event) -> bool:
    """Whether a worker wrote this event in its run."""
    return "starcite_run" in event.get("metadata", {}) and not is_run_event(event)


class Tries:
    """The tries of one request: when the next one is, and whether there is one."""

    def __init__(self, seconds: float, is_repeatable: bool = True) -> None:
        self._seconds, self._is_repeatable = seconds, is_repeatable
        self._may_be_done = False
        #: Whether there is no time limit: a stream that has begun goes on however long the server is away.
        self.is_endless = False
        self.reset()

    def reset(self) -> None:
        """Forgets the failures so far, since the server has answered."""
        self.failures = 0
        self._end = 0.0
        self._unverified = 0
        self._token_count, self._token_end = 0, 0.0
        #: Whether a new token was asked for.
        self.has_new_token = False

    def pause(self, error: StarciteError, urls: int) -> float:
        """Seconds until the next try: more after each failure, and never the same for all clients. Raises the error if
        another try does not help, may do the same twice, or comes too late."""
        error.may_be_done = self._may_be_done = error.may_be_done or self._may_be_done
        self._unverified = self._unverified + 1 if error.code == "bad_certificate" else 0
        may_pass = is_unavailable(error) and (self.is_endless or self._unverified < max(CERTIFICATE_TRIES, urls))
        if not may_pass or (error.may_be_done and not self._is_repeatable):
            raise error
        now = time.monotonic()
        if self.failures == 0:
            self._end = now + self._seconds
        pause = _backoff(self.failures, error.retry_after)
        if self._end < now + pause and not self.is_endless:
            raise error
        self.failures += 1
        return pause

    def pause_for_token(self, error: Exception) -> float:
        """Seconds until the token function is called again. Raises an error that lasts, even in an endless stream."""
        now, pause = time.monotonic(), _backoff(self._token_count)
        if self._token_count == 0:
            self._token_end = now + self._seconds
        if self._token_end < now + pause:
            if isinstance(error, StarciteError):
                error.may_be_done = self._may_be_done
            raise error
        self._token_count += 1
        return pause


def _backoff(failures: int, seconds_min: float = 0.0) -> float:
    return max(seconds_min, min(0.05 * 2.0 ** min(failures, 6), 2.0)) * random.uniform(1.0, 1.5)


class Decoder:
    """Cuts a stream of server-sent events into messages: the fields of each by name, a comment as the one without."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, chunk: bytes) -> list[dict[str, str]]:
        """The messages that are complete with these bytes."""
        seen = max(len(self._buffer) - 1, 0)
        self._buffer += chunk
        end = self._buffer.rfind(b"\n\n", seen)
        if end < 0:
            return []
        blocks = self._buffer[:end].decode().split("\n\n")
        del self._buffer[: end + 2]
        messages = []
        for block in blocks:
            message = {}
            # Not splitlines: JSON may hold other characters that it takes for line breaks.
            for line in block.split("\n"):
                name, _, value = line.partition(": ")
                message[name] = value
            messages.append(message)
        return messages


def check_first(request: str, message: Mapping[str, str]) -> None:
    """Raises the refusal that a stream begins with if it can be opened later. Browsers give up after other statuses."""
    if "" in message:
        code, _, text = message[""].partition(": ")
        raise StarciteError(request, code, text, 503)


def is_end(request: str, message: Mapping[str, str]) -> bool:
    """Whether the session is closed and this was its end. Raises what else a stream ends with."""
    event = message.get("event")
    if event == "token_expired":
        raise StarciteError(request, "unauthorized", "the token has expired", 401)
    if event in ("cursor_expired", "resume_invalidated"):
        gap = json.loads(message["data"])
        text = f"no event follows seq {gap['from_cursor']}; go on with cursor={gap['next_cursor']}"
        raise EventsGone(request, event, text, 410, gap)
    if event == "closed" and json.loads(message["data"])["reason"] == "session_deleted":
        raise StarciteError(request, "session_not_found", "the session was deleted", 404)
    return event == "closed"


def headers(token: str | None, accept: str = "application/json", last_id: str | None = None) -> dict[str, str]:
    """Headers of a request."""
    values = {"authorization": token and f"Bearer {token}", "accept": accept, "last-event-id": last_id}
    return {name: value for name, value in values.items() if value}


def session_path(*parts: object) -> str:
    """The path of a session, or of something in it."""
    return "/".join(["/v1/sessions", *(quote(str(part), safe="") for part in parts)])


def parameters(types: Types = None, **values: object) -> dict[str, str]:
    """Parameters of a request, without those that are `None`."""
    values.update(types=_listed(types))
    return {name: str(value) for name, value in values.items() if value is not None}


def view_parameters(types: Types, exclude_types: Types, join_across: bool, join_ignore: Types) -> dict[str, str]:
    """The parameters that select and join a reader's events, except for `join` itself."""
    return parameters(
        types,
        exclude_types=_listed(exclude_types) or None,
        join_across="true" if join_across else None,
        join_ignore=_listed(join_ignore) or None,
    )


def _listed(names: Types) -> str | None:
    return names if names is None or isinstance(names, str) else ",".join(names)


def list_parameters(metadata: object, options: Mapping[str, object]) -> dict[str, str]:
    """Parameters of a list. Leaving a filter out would list the sessions of other users, so each that cannot be sent is
    an error."""

    def invalid(name: str, cause: str) -> StarciteError:
        code = "invalid_metadata" if name.startswith("metadata") else "invalid_list_query"
        return StarciteError(f"GET {session_path()}", code, f"the filter `{name}` {cause}")

    if not isinstance(metadata, Mapping):
        raise invalid("metadata", f"must be a mapping, not {type(metadata).__name__}")
    query = {}
    for name, value in [*options.items(), *((f"metadata.{key}", text) for key, text in metadata.items())]:
        if name in ("order", "include", "archived", "cursor"):
            if value is None:
                continue
        elif name == "owner":
            if not _is_owner(value):
                raise invalid(name, "must have the strings `type` and `id`")
            query[name] = f"{value['type']}:{value['id']}"
            continue
        elif name != "forked_from" and not name.startswith("metadata."):
            raise invalid(name, "does not exist")
        elif "[" in name and name.endswith("]"):
            # The server reads such a name as a nested parameter.
            raise invalid(name, "cannot end in brackets")
        elif not (isinstance(value, (str, int, UUID)) or (isinstance(value, float) and math.isfinite(value))):
            raise invalid(name, f"must be a string, not {value!r:.100}")
        query[name] = str(value)
    return query


def _is_owner(value: object) -> TypeGuard[Mapping[str, str]]:
    return isinstance(value, Mapping) and all(isinstance(value.get(key), str) for key in ("type", "id"))


def check_owners(fields: Mapping[str, Any], accepted: Sequence[object]) -> None:
    """The server takes `None` for no owner. The session would then belong to the backend for good."""
    if "owner" in fields and not _is_owner(fields["owner"]):
        text = f"`owner` must have the strings `type` and `id`, and is {fields['owner']!r:.100}"
    elif not isinstance(accepted, Sequence) or not all(map(_is_owner, accepted)):
        text = "`accepted_owners` must be a list of owners, with the strings `type` and `id`"
    elif accepted and "owner" not in fields:
        text = "`accepted_owners` needs an `owner`"
    else:
        return
    raise StarciteError(f"POST {session_path()}", "invalid_session", text)


def is_owned(session: Mapping[str, Any], *owners: Mapping[str, object]) -> bool:
    """Whether a session belongs to one of these owners."""
    creator, keys = session["creator_principal"], ("type", "id")
    return any(
        all(owner.get(key) == creator[key] for key in keys) and owner.get("tenant_id") in (None, creator["tenant_id"])
        for owner in owners
    )


def scanned_seq(page: EventPage) -> int:
    """The last seq that a page covers. Its `last_seq` also counts events that arrived during the server's scan."""
    return page["last_seq"] if page["next_cursor"] is None else page["next_cursor"]
