"""For the client without asyncio. `generate.py` makes this file of `_async_connections.py`."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from http.cookiejar import CookieJar
from ssl import SSLContext
from time import monotonic
from typing import Any, NamedTuple

import httpx

from . import _core as core
from ._core import Response
from ._local import Local, current_owner
from ._nodes import Node
from ._sockets import Socket
from ._watchdog import Watchdog
from ._wire import LAST_CHUNK, Origin, ResponseReader, chunk

#: How many connections to a node stay open for the next requests.
IDLE_CONNECTIONS_MAX = 100
#: An older idle connection is not reused, since a proxy may be closing it, or a firewall may have forgotten it.
IDLE_SECONDS_MAX = 5.0
#: Each such part of a request has the whole timeout, so a slow network can take a large batch.
SEND_BYTES_MAX = 64 * 1024

#: Returns the body of an attempt. Its argument tells whether the server has responded, or the connection has ended.
Upload = Callable[[Callable[[], bool]], Iterable[bytes] | bytes]


class Attempt(NamedTuple):
    """One attempt of a request."""

    method: str
    path: str
    query: Mapping[str, str] | None
    headers: Mapping[str, str]
    body: bytes | Upload
    timeout: httpx.Timeout


class Connector:
    """What all connections of a client have in common."""

    def __init__(self, tls: Local[SSLContext], watchdog: Local[Watchdog], compression: bool) -> None:
        self.tls, self.watchdog = tls, watchdog
        # A backend is near its server, where gzip costs more than it saves.
        encoding = "gzip" if compression else "identity"
        self.headers = {"user-agent": f"starcite-python/{core.VERSION}", "accept-encoding": encoding}

    def create_httpx(self) -> httpx.Client:
        return httpx.Client(headers=self.headers, verify=self.tls.get())

    def watch(self, node: Node, stream: object) -> None:
        self.watchdog.get().add_connection(stream, node, current_owner().loop)


def tracing(on_stream: Callable[[Any], None]) -> dict[str, Any]:
    """The extensions of a request that report a new connection. httpx has no other way to reach one before its
    response."""

    def trace(event: str, details: Mapping[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            on_stream(details["return_value"])

    return {"trace": trace}


class Pool:
    """The connections of one process or event loop. Each request has a connection to itself, and closes it after any
    failure or cancellation."""

    def __init__(self, connector: Connector) -> None:
        self._connector, self._is_closed = connector, False
        self.watchdog = connector.watchdog.get()
        #: A load balancer may choose the node by a cookie.
        self._cookies = CookieJar()
        self._origins: dict[Node, Origin] = {}
        #: The connections that no request is using, and since when. The last one is the warmest.
        self._idle: dict[Node, deque[tuple[_Connection, float]]] = {}
        self._busy: set[_Connection] = set()

    def send(self, node: Node, attempt: Attempt, held_seconds: float, is_for_run: bool) -> Response:
        """The server may hold the request for `held_seconds`. The appends of runs wait for no other request."""
        return self._send(node, attempt, held_seconds)

    def _send(self, node: Node, attempt: Attempt, held_seconds: float) -> Response:
        connection = self._take(node)
        self._busy.add(connection)
        is_reusable = False
        try:
            with self.watchdog.watch(node, held_seconds) as wait:
                response = connection.exchange(attempt)
                wait.feed()
            is_reusable = True
            return response
        finally:
            self._busy.discard(connection)
            self._take_back(node, connection, is_reusable)

    def _take(self, node: Node) -> _Connection:
        with suppress(KeyError, IndexError):
            while True:
                connection, idle_since = self._idle[node].pop()
                if monotonic() < idle_since + IDLE_SECONDS_MAX:
                    return connection
                connection.close()
        origin = self._origins.get(node) or self._origins.setdefault(node, Origin(node.url))
        kind = _DirectConnection if origin.is_direct else _HttpxConnection
        return kind(self._connector, origin, self._cookies, partial(self._connector.watch, node))

    def _take_back(self, node: Node, connection: _Connection, is_reusable: bool) -> None:
        # The application's own cleanup can follow that of the pool.
        if self._is_closed or not is_reusable:
            connection.close()
            return
        idle = self._idle.get(node) or self._idle.setdefault(node, deque())
        idle.append((connection, monotonic()))
        if len(idle) > IDLE_CONNECTIONS_MAX:
            with suppress(IndexError):
                idle.popleft()[0].close()

    def close(self) -> None:
        self._is_closed = True
        for connection in self._busy.copy():
            connection.close()
        for idle in self._idle.copy().values():
            with suppress(IndexError):
                while True:
                    idle.pop()[0].close()


class _DirectConnection:
    """A connection without a proxy. It connects when a request needs it, and raises the errors of httpx."""

    def __init__(
        self, connector: Connector, origin: Origin, cookies: CookieJar, watch: Callable[[object], None]
    ) -> None:
        self._connector, self._origin, self._cookies, self._watch = connector, origin, cookies, watch
        self._socket: Socket | None = None

    def exchange(self, attempt: Attempt) -> Response:
        socket = self._socket
        # An idle connection has input only if the server has ended it.
        if socket is None or socket.has_input():
            socket = self._connect(attempt)
        is_sent = self._send(socket, attempt)
        response = self._receive(socket, attempt.timeout.read)
        # A proxy that refuses an upload may not read it to its end.
        is_refused_upload = callable(attempt.body) and not response.is_success
        if not is_sent or is_refused_upload or not self._reader.keeps_alive:
            self.close()
        if self._reader.cookies:
            self._store_cookies(attempt)
        return response

    def close(self) -> None:
        socket, self._socket = self._socket, None
        if socket is not None:
            socket.close()

    def _connect(self, attempt: Attempt) -> Socket:
        self.close()
        origin = self._origin
        tls = self._connector.tls.get() if origin.has_tls else None
        try:
            socket = self._socket = Socket.connect(origin.host, origin.port, tls, attempt.timeout.connect)
        except OSError as error:
            kind = httpx.ConnectTimeout if isinstance(error, TimeoutError) else httpx.ConnectError
            raise kind(str(error), request=self._request(attempt)) from error
        self._reader = ResponseReader()
        self._watch(socket)
        return socket

    def _send(self, socket: Socket, attempt: Attempt) -> bool:
        """Returns false if the connection has ended. The server may have sent a refusal before."""
        method, path, query, own_headers, body, timeout = attempt
        content = body if isinstance(body, bytes) else body(socket.has_input)
        headers = {**self._connector.headers, **own_headers}
        if self._cookies and (cookie := self._request(attempt).headers.get("cookie")):
            headers["cookie"] = cookie
        if not isinstance(content, bytes):
            headers["transfer-encoding"] = "chunked"
        elif content or method in ("POST", "PUT", "PATCH"):
            headers["content-length"] = str(len(content))
        head = self._origin.head(method, path, query, headers)

        if isinstance(content, bytes):
            return self._write(socket, head + content, timeout.write)
        for part in content:
            if not self._write(socket, head + chunk(part), timeout.write):
                return False
            head = b""
        return self._write(socket, head + LAST_CHUNK, timeout.write)

    def _write(self, socket: Socket, data: bytes, seconds: float | None) -> bool:
        try:
            for start in range(0, len(data), SEND_BYTES_MAX):
                socket.send(data[start : start + SEND_BYTES_MAX], seconds)
        except TimeoutError as error:
            raise httpx.WriteTimeout(str(error)) from error
        except OSError:
            return False
        return True

    def _receive(self, socket: Socket, seconds: float | None) -> Response:
        try:
            while (response := self._reader.feed(socket.receive(seconds))) is None:
                pass
        except OSError as error:
            kind = httpx.ReadTimeout if isinstance(error, TimeoutError) else httpx.ReadError
            raise kind(str(error)) from error
        return response

    def _store_cookies(self, attempt: Attempt) -> None:
        headers = [(b"set-cookie", cookie) for cookie in self._reader.cookies]
        self._reader.cookies.clear()
        response = httpx.Response(200, headers=headers, request=self._request(attempt))
        httpx.Cookies(self._cookies).extract_cookies(response)

    def _request(self, attempt: Attempt) -> httpx.Request:
        """The request as httpx describes it, with its cookies."""
        return httpx.Request(attempt.method, self._origin.url + attempt.path, cookies=self._cookies)


class _HttpxConnection:
    """Any other connection. It has a pool of httpx to itself: a shared one scans all its connections for each waiting
    request, and keeps the connection of a request for good if that is cancelled at the wrong moment."""

    def __init__(
        self, connector: Connector, origin: Origin, cookies: CookieJar, watch: Callable[[object], None]
    ) -> None:
        self._url, self._watch, self._http = origin.url, watch, connector.create_httpx()
        self._http.cookies = cookies
        self._stream: Any = None

    def exchange(self, attempt: Attempt) -> Response:
        method, path, query, headers, body, timeout = attempt
        content = body if isinstance(body, bytes) else body(self._has_input)
        url, traced = self._url + path, tracing(self._on_stream)
        response = self._http.request(
            method, url, content=content, params=query, headers=headers, timeout=timeout, extensions=traced
        )
        return Response.of(response)

    def close(self) -> None:
        self._http.close()

    def _on_stream(self, stream: object) -> None:
        self._stream = stream
        self._watch(stream)

    def _has_input(self) -> bool:
        """httpx reads only after it has sent the body."""
        return self._stream is not None and bool(self._stream.get_extra_info("is_readable"))


_Connection = _DirectConnection | _HttpxConnection
