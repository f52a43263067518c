"""A socket for each client, with one interface. Each wait raises `TimeoutError` after its seconds, and any other
failure is an `OSError` too."""

from __future__ import annotations

import asyncio
import select
import socket
from contextlib import suppress
from functools import partial
from ssl import SSLContext
from typing import cast

RECEIVE_BYTES_MAX = 64 * 1024
#: The loop stops reading at so many buffered bytes, unless `receive` is waiting.
UNREAD_BYTES_MAX = 1024 * 1024
#: How long the first address of a name has before the next is tried too, as in RFC 8305.
NEXT_ADDRESS_SECONDS = 0.25


class AsyncSocket(asyncio.Protocol):
    """Nothing here delays or swallows a cancellation, and `close` does not wait. It is no `BufferedProtocol`, which
    loses the last bytes of a TLS connection that ends abruptly."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._unread = bytearray()
        self._is_write_paused = self._has_ended = False
        self._error: Exception | None = None
        self._waiter: asyncio.Future[None] | None = None

    @classmethod
    async def connect(cls, host: str, port: int, tls: SSLContext | None, seconds: float | None) -> AsyncSocket:
        loop, name = asyncio.get_running_loop(), None if tls is None else host
        async with asyncio.timeout(seconds):
            raw = await _connect_to_any(loop, host, port)
            _, connected = await loop.create_connection(cls, sock=raw, ssl=tls, server_hostname=name)
        return connected

    async def send(self, data: bytes, seconds: float | None) -> None:
        if self._transport.is_closing():
            raise ConnectionResetError("the connection has ended")
        self._transport.write(data)
        while self._is_write_paused and not self._has_ended:
            await self._wait(seconds)

    async def receive(self, seconds: float | None) -> bytes:
        """Returns no bytes at the end."""
        while not self._unread and not self._has_ended:
            await self._wait(seconds)
        if not self._unread and self._error is not None:
            raise ConnectionError(str(self._error)) from self._error
        data = bytes(self._unread)
        self._unread.clear()
        if len(data) >= UNREAD_BYTES_MAX and not self._transport.is_closing():
            self._transport.resume_reading()
        return data

    def has_input(self) -> bool:
        """Whether bytes or the end have arrived. A loop that was blocked has not seen them yet."""
        return bool(self._unread) or self._has_ended or self._transport.is_closing() or _is_readable(self.raw)

    def close(self) -> None:
        with suppress(RuntimeError):  # The loop is closed.
            self._transport.abort()

    async def _wait(self, seconds: float | None) -> None:
        waiter = self._waiter = self._loop.create_future()
        timer = None if seconds is None else self._loop.call_later(seconds, _time_out, waiter)
        try:
            await waiter
        finally:
            self._waiter = None
            if timer is not None:
                timer.cancel()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.raw = transport.get_extra_info("socket")

    def data_received(self, data: bytes) -> None:
        self._unread += data
        # With TLS, a pause can lose the last bytes before the end.
        if self._waiter is None and len(self._unread) >= UNREAD_BYTES_MAX:
            self._transport.pause_reading()
        self._wake()

    def pause_writing(self) -> None:
        self._is_write_paused = True

    def resume_writing(self) -> None:
        self._is_write_paused = False
        self._wake()

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, exc: Exception | None) -> None:
        self._has_ended, self._error = True, exc
        self._wake()


async def _connect_to_any(loop: asyncio.AbstractEventLoop, host: str, port: int) -> socket.socket:
    """Connects to the first of the host's addresses that responds. uvloop has no such race, and that of asyncio leaves
    sockets open after a cancellation."""
    try:
        # A number needs no thread.
        addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    except socket.gaierror:
        addresses = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    # If one family is unreachable, all its addresses are.
    if other := next((address for address in addresses if address[0] != addresses[0][0]), None):
        addresses.remove(other)
        addresses.insert(1, other)
    attempts: dict[asyncio.Task[None], socket.socket] = {}
    error: BaseException = OSError(f"{host} has no address")
    try:
        while addresses or attempts:
            if addresses:
                family, kind, protocol, _, address = addresses.pop(0)
                try:
                    raw = socket.socket(family, kind, protocol)
                except OSError as unavailable:
                    error = unavailable
                    continue
                raw.setblocking(False)
                raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                attempts[loop.create_task(loop.sock_connect(raw, address))] = raw
            seconds = NEXT_ADDRESS_SECONDS if addresses else None
            done, _ = await asyncio.wait(attempts, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
            for attempt in done:
                if (failure := attempt.exception()) is None:
                    return attempts.pop(attempt)
                error = failure
                attempts.pop(attempt).close()
        raise error
    finally:
        for attempt, raw in attempts.items():
            attempt.cancel()
            attempt.add_done_callback(partial(_discard, raw))


def _discard(raw: socket.socket, attempt: asyncio.Task[None]) -> None:
    """Closes a socket once the loop no longer watches it."""
    raw.close()
    if not attempt.cancelled():
        # The loop would log "Task exception was never retrieved".
        attempt.exception()


def _time_out(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_exception(TimeoutError("timed out"))


class Socket:
    """The same for a thread."""

    def __init__(self, raw: socket.socket) -> None:
        self.raw = raw

    @classmethod
    def connect(cls, host: str, port: int, tls: SSLContext | None, seconds: float | None) -> Socket:
        raw = socket.create_connection((host, port), seconds)
        try:
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return cls(raw if tls is None else tls.wrap_socket(raw, server_hostname=host))
        except BaseException:
            raw.close()
            raise

    def send(self, data: bytes, seconds: float | None) -> None:
        self._set_timeout(seconds)
        self.raw.sendall(data)

    def receive(self, seconds: float | None) -> bytes:
        self._set_timeout(seconds)
        return self.raw.recv(RECEIVE_BYTES_MAX)

    def has_input(self) -> bool:
        return _is_readable(self.raw)

    def close(self) -> None:
        self.raw.close()

    def _set_timeout(self, seconds: float | None) -> None:
        # Setting it costs a system call.
        if self.raw.gettimeout() != seconds:
            self.raw.settimeout(seconds)


def _is_readable(raw: socket.socket) -> bool:
    if (descriptor := raw.fileno()) < 0:
        return True
    # Windows has no `poll`, and elsewhere `select` fails for a descriptor from 1,024 on.
    if not hasattr(select, "poll"):
        return bool(select.select([descriptor], [], [], 0)[0])
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return bool(poll.poll(0))
