"""The connections of the client for asyncio. `generate.py` makes those of the other client of this file."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Mapping
from contextlib import suppress
from functools import partial
from http.cookiejar import CookieJar
from ssl import SSLContext
from time import monotonic
from typing import Any, NamedTuple

import httpx

from . import _core as core
from ._core import Response
from ._local import Local, async_current_owner
from ._nodes import Node
from ._sockets import AsyncSocket
from ._watchdog import Watchdog
from ._wire import LAST_CHUNK, Origin, ResponseReader, chunk

#: How many connections to a node stay open for the next requests.
IDLE_CONNECTIONS_MAX = 100
#: An older idle connection is not reused, since a proxy may be closing it, or a firewall may have forgotten it.
IDLE_SECONDS_MAX = 5.0
#: Each such part of a request has the whole timeout, so a slow network can take a large batch.
SEND_BYTES_MAX = 64 * 1024
# Async only: the requests that one client sends at a time, besides its streams and the appends of runs.
REQUESTS_MAX = 100


#: Returns the body of an attempt. Its argument tells whether the server has responded, or the connection has ended.
AsyncUpload = Callable[[Callable[[], bool]], AsyncIterable[bytes] | bytes]


class AsyncAttempt(NamedTuple):
    """One attempt of a request."""

    method: str
    path: str
    query: Mapping[str, str] | None
    headers: Mapping[str, str]
    body: bytes | AsyncUpload
    timeout: httpx.Timeout


class AsyncConnector:
    """What all connections of a client have in common."""

    def __init__(self, tls: Local[SSLContext], watchdog: Local[Watchdog], compression: bool) -> None:
        self.tls, self.watchdog = tls, watchdog
        # A backend is near its server, where gzip costs more than it saves.
        encoding = "gzip" if compression else "identity"
        self.headers = {"user-agent": f"starcite-python/{core.VERSION}", "accept-encoding": encoding}

    def create_httpx(self) -> httpx.AsyncClient:
        return httpx.AsyncClient(headers=self.headers, verify=self.tls.get())

    def watch(self, node: Node, stream: object) -> None:
        self.watchdog.get().add_connection(stream, node, async_current_owner().loop)


def async_tracing(on_stream: Callable[[Any], None]) -> dict[str, Any]:
    """The extensions of a request that report a new connection. httpx has no other way to reach one before its
    response."""

    async def trace(event: str, details: Mapping[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            on_stream(details["return_value"])

    return {"trace": trace}


class AsyncPool:
    """The connections of one process or event loop. Each request has a connection to itself, and closes it after any
    failure or cancellation."""

    def __init__(self, connector: AsyncConnector) -> None:
        self._connector, self._is_closed = connector, False
        self.watchdog = connector.watchdog.get()
        #: A load balancer may choose the node by a cookie.
        self._cookies = CookieJar()
        self._origins: dict[Node, Origin] = {}
        #: The connections that no request is using, and since when. The last one is the warmest.
        self._idle: dict[Node, deque[tuple[_AsyncConnection, float]]] = {}
        self._busy: set[_AsyncConnection] = set()
        # Async only
        self._closer: AsyncGenerator[None, None] | None = None
        self._slots = asyncio.Semaphore(REQUESTS_MAX)

    async def send(self, node: Node, attempt: AsyncAttempt, held_seconds: float, is_for_run: bool) -> Response:
        """The server may hold the request for `held_seconds`. The appends of runs wait for no other request."""
        # Async only
        if self._closer is None and not self._is_closed:
            self._closer = self._close_with_loop()
            await anext(self._closer)
        if not is_for_run:
            await self._take_slot()
            try:
                return await self._send(node, attempt, held_seconds)
            finally:
                self._slots.release()

        return await self._send(node, attempt, held_seconds)

    # Async only: a program can start far more tasks than it can open sockets.
    async def _take_slot(self) -> None:
        if not self._slots.locked():
            await self._slots.acquire()
            return
        try:
            async with asyncio.timeout(core.ANSWER_SECONDS):
                await self._slots.acquire()
        except TimeoutError:
            raise httpx.PoolTimeout(f"{REQUESTS_MAX} earlier requests still wait for the server") from None

    async def _send(self, node: Node, attempt: AsyncAttempt, held_seconds: float) -> Response:
        connection = await self._take(node)
        self._busy.add(connection)
        is_reusable = False
        try:
            with self.watchdog.watch(node, held_seconds) as wait:
                response = await connection.exchange(attempt)
                wait.feed()
            is_reusable = True
            return response
        finally:
            self._busy.discard(connection)
            await self._take_back(node, connection, is_reusable)

    async def _take(self, node: Node) -> _AsyncConnection:
        with suppress(KeyError, IndexError):
            while True:
                connection, idle_since = self._idle[node].pop()
                if monotonic() < idle_since + IDLE_SECONDS_MAX:
                    return connection
                await connection.close()
        origin = self._origins.get(node) or self._origins.setdefault(node, Origin(node.url))
        kind = _AsyncDirectConnection if origin.is_direct else _AsyncHttpxConnection
        return kind(self._connector, origin, self._cookies, partial(self._connector.watch, node))

    async def _take_back(self, node: Node, connection: _AsyncConnection, is_reusable: bool) -> None:
        # The application's own cleanup can follow that of the pool.
        if self._is_closed or not is_reusable:
            await connection.close()
            return
        idle = self._idle.get(node) or self._idle.setdefault(node, deque())
        idle.append((connection, monotonic()))
        if len(idle) > IDLE_CONNECTIONS_MAX:
            with suppress(IndexError):
                await idle.popleft()[0].close()

    async def close(self) -> None:
        self._is_closed = True
        for connection in self._busy.copy():
            await connection.close()
        for idle in self._idle.copy().values():
            with suppress(IndexError):
                while True:
                    await idle.pop()[0].close()
        # Async only
        if (closer := self._closer) is not None:
            self._closer = None
            await closer.aclose()

    # Async only: a loop has no hook for its shutdown, but it closes its async generators then.
    async def _close_with_loop(self) -> AsyncGenerator[None, None]:
        try:
            yield
        finally:
            self._closer = None
            await self.close()


class _AsyncDirectConnection:
    """A connection without a proxy. It connects when a request needs it, and raises the errors of httpx."""

    def __init__(
        self, connector: AsyncConnector, origin: Origin, cookies: CookieJar, watch: Callable[[object], None]
    ) -> None:
        self._connector, self._origin, self._cookies, self._watch = connector, origin, cookies, watch
        self._socket: AsyncSocket | None = None

    async def exchange(self, attempt: AsyncAttempt) -> Response:
        socket = self._socket
        # An idle connection has input only if the server has ended it.
        if socket is None or socket.has_input():
            socket = await self._connect(attempt)
        is_sent = await self._send(socket, attempt)
        response = await self._receive(socket, attempt.timeout.read)
        # A proxy that refuses an upload may not read it to its end.
        is_refused_upload = callable(attempt.body) and not response.is_success
        if not is_sent or is_refused_upload or not self._reader.keeps_alive:
            await self.close()
        if self._reader.cookies:
            self._store_cookies(attempt)
        return response

    async def close(self) -> None:
        socket, self._socket = self._socket, None
        if socket is not None:
            socket.close()

    async def _connect(self, attempt: AsyncAttempt) -> AsyncSocket:
        await self.close()
        origin = self._origin
        tls = self._connector.tls.get() if origin.has_tls else None
        try:
            socket = self._socket = await AsyncSocket.connect(origin.host, origin.port, tls, attempt.timeout.connect)
        except OSError as error:
            kind = httpx.ConnectTimeout if isinstance(error, TimeoutError) else httpx.ConnectError
            raise kind(str(error), request=self._request(attempt)) from error
        self._reader = ResponseReader()
        self._watch(socket)
        return socket

    async def _send(self, socket: AsyncSocket, attempt: AsyncAttempt) -> bool:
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
            return await self._write(socket, head + content, timeout.write)
        async for part in content:
            if not await self._write(socket, head + chunk(part), timeout.write):
                return False
            head = b""
        return await self._write(socket, head + LAST_CHUNK, timeout.write)

    async def _write(self, socket: AsyncSocket, data: bytes, seconds: float | None) -> bool:
        try:
            for start in range(0, len(data), SEND_BYTES_MAX):
                await socket.send(data[start : start + SEND_BYTES_MAX], seconds)
        except TimeoutError as error:
            raise httpx.WriteTimeout(str(error)) from error
        except OSError:
            return False
        return True

    async def _receive(self, socket: AsyncSocket, seconds: float | None) -> Response:
        try:
            while (response := self._reader.feed(await socket.receive(seconds))) is None:
                pass
        except OSError as error:
            kind = httpx.ReadTimeout if isinstance(error, TimeoutError) else httpx.ReadError
            raise kind(str(error)) from error
        return response

    def _store_cookies(self, attempt: AsyncAttempt) -> None:
        headers = [(b"set-cookie", cookie) for cookie in self._reader.cookies]
        self._reader.cookies.clear()
        response = httpx.Response(200, headers=headers, request=self._request(attempt))
        httpx.Cookies(self._cookies).extract_cookies(response)

    def _request(self, attempt: AsyncAttempt) -> httpx.Request:
        """The request as httpx describes it, with its cookies."""
        return httpx.Request(attempt.method, self._origin.url + attempt.path, cookies=self._cookies)


class _AsyncHttpxConnection:
    """Any other connection. It has a pool of httpx to itself: a shared one scans all its connections for each waiting
    request, and keeps the connection of a request for good if that is cancelled at the wrong moment."""

    def __init__(
        self, connector: AsyncConnector, origin: Origin, cookies: CookieJar, watch: Callable[[object], None]
    ) -> None:
        self._url, self._watch, self._http = origin.url, watch, connector.create_httpx()
        self._http.cookies = cookies
        self._stream: Any = None

    async def exchange(self, attempt: AsyncAttempt) -> Response:
        method, path, query, headers, body, timeout = attempt
        content = body if isinstance(body, bytes) else body(self._has_input)
        url, traced = self._url + path, async_tracing(self._on_stream)
        response = await self._http.request(
            method, url, content=content, params=query, headers=headers, timeout=timeout, extensions=traced
        )
        return Response.of(response)

    async def close(self) -> None:
        await self._http.aclose()

    def _on_stream(self, stream: object) -> None:
        self._stream = stream
        self._watch(stream)

    def _has_input(self) -> bool:
        """httpx reads only after it has sent the body."""
        return self._stream is not None and bool(self._stream.get_extra_info("is_readable"))


_AsyncConnection = _AsyncDirectConnection | _AsyncHttpxConnection
