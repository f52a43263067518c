"""Connects the comparison programs to the servers that they start."""

import socket
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import TypeVar

TIMEOUT_SECONDS = 60

T = TypeVar("T")


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
        return [stack.enter_context(listener).getsockname()[1] for listener in listeners]


def retry(attempt: Callable[[], T]) -> T:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            return attempt()
        except OSError:
            if deadline < time.monotonic():
                raise
            time.sleep(0.2)


def connect(port: int) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port), timeout=5)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def exchange(connection: socket.socket, request: bytes, end: bytes) -> bytes:
    connection.sendall(request)
    response = b""
    while not response.endswith(end):
        part = connection.recv(65536)
        if not part:
            raise ConnectionError(f"the server closed the connection after {response!r}")
        response += part
    return response
