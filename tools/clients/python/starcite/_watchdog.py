"""Ends the requests to a node that has gone silent. Nothing can cancel a thread's request, so the watchdog shuts down
the node's sockets. It serves the async client in the same way.

gevent may patch `time` and `queue` after this module's import, so what blocks is looked up at each call."""

from __future__ import annotations

import queue
import socket
import threading
import time
from asyncio import AbstractEventLoop
from collections.abc import Generator, Mapping
from contextlib import contextmanager, suppress
from functools import lru_cache, partial
from math import inf
from ssl import SSLContext
from time import monotonic
from typing import Any
from weakref import WeakKeyDictionary

import httpx

from ._background import start
from ._local import Local, current_owner
from ._nodes import AVOID_SECONDS, Node, Nodes
from ._sockets import AsyncSocket, Socket

#: How long a node may be quiet while a response or a token is due.
QUIET_SECONDS = 1.0
#: The same for an idle stream. The server sends a comment every 5 seconds, so a healthy node gets no probe.
IDLE_QUIET_SECONDS = 7.0
#: How long after an event of a run a tail expects more. The time is short if the tail's types hide the run's end.
ANSWER_PAUSE_SECONDS = 120.0
FILTERED_ANSWER_PAUSE_SECONDS = 5.0
#: How much earlier than the other nodes a quiet node gets its probe.
HEAD_START_SECONDS = 1.0
#: When a check ends if no node responds.
CHECK_SECONDS_MAX = 5.0
#: The first timeout for a new connection, which has no socket to shut down yet. It doubles with each round of nodes.
CONNECT_SECONDS = 2.0
LOOK_INTERVAL_SECONDS = 0.2
#: How many lists of URLs a process remembers.
LISTS_MAX = 256


class Answer:
    """Whether a tail expects the tokens of an answer."""

    def __init__(self, shows_end: bool = True, is_active: bool = False) -> None:
        self._seconds = ANSWER_PAUSE_SECONDS if shows_end else FILTERED_ANSWER_PAUSE_SECONDS
        self.until = monotonic() + self._seconds if is_active else -inf

    def note(self, event: Mapping[str, Any]) -> None:
        if "starcite_run" in event.get("metadata", {}):
            self.until = -inf if event["type"] == "run.ended" else monotonic() + self._seconds


class Wait:
    """A request's wait for its node."""

    def __init__(self, node: Node, held_seconds: float) -> None:
        self.node = node
        self._since = monotonic() + held_seconds
        self._answer_until = inf

    def feed(self) -> None:
        """Ends the wait with a sign of life, which counts for all requests to the node."""
        self.node.heard_at = monotonic()
        self._since = inf

    def resume(self, answer: Answer | None) -> None:
        """Waits for more of a stream."""
        self._answer_until = answer.until if answer else -inf
        self._since = monotonic()

    def is_overdue(self, now: float) -> bool:
        seconds = QUIET_SECONDS if now < self._answer_until else IDLE_QUIET_SECONDS
        return max(self._since, self.node.heard_at) + seconds <= now


class Watchdog:
    """Watches one list of URLs for one process. Its thread runs only while requests are open."""

    def __init__(self, urls: tuple[str, ...], tls: Local[SSLContext]) -> None:
        self.nodes = Nodes(urls)
        #: A single URL may be a balancer's, where a probe can reach any node.
        self.is_enabled = len(urls) > 1
        self._tls = tls
        self._waits: set[Wait] = set()
        self._connections: WeakKeyDictionary[Any, tuple[Node, AbstractEventLoop | None]] = WeakKeyDictionary()
        #: The thread holds it. Nobody waits for it, since the garbage collector can start a request at any time.
        self._running = threading.Lock()

    @contextmanager
    def watch(self, node: Node, held_seconds: float = 0.0) -> Generator[Wait, None, None]:
        """Watches a request, which the server may hold for some seconds."""
        wait = Wait(node, held_seconds)
        try:
            if self.is_enabled:
                self._waits.add(wait)
                self._start()
            yield wait
        finally:
            self._waits.discard(wait)

    def add_connection(self, stream: object, node: Node, loop: AbstractEventLoop | None) -> None:
        """Takes one of the client's sockets, or a network stream of httpcore."""
        if self.is_enabled:
            self._connections[stream] = node, loop

    def timeout(self, seconds: float, failures: int) -> httpx.Timeout:
        """The timeouts for a request that has failed so often."""
        connect = CONNECT_SECONDS * 2 ** min(failures // len(self.nodes.all), 3) if self.is_enabled else inf
        return httpx.Timeout(seconds, connect=min(seconds, connect))

    def _start(self) -> None:
        if self._waits and self._running.acquire(blocking=False):
            try:
                start(self._run)
            except RuntimeError:
                # The interpreter is exiting, or has no thread left. The requests still have their timeouts.
                self._running.release()

    def _run(self) -> None:
        try:
            while self._waits:
                time.sleep(LOOK_INTERVAL_SECONDS)
                now = monotonic()
                for node in {wait.node for wait in self._waits.copy() if wait.is_overdue(now)}:
                    if node.check_due_at <= now:
                        with suppress(RuntimeError):  # No thread can start for a probe.
                            self._check(node)
        finally:
            self._running.release()
        # A request may have begun just before the release.
        self._start()

    def _check(self, node: Node) -> None:
        """A node counts as silent only if another one responds first, despite a later probe. A slow network or a busy
        client delays all probes alike, and so ends no request."""
        began_at = monotonic()
        first = self._first_to_respond(node)
        if first is None or began_at <= node.heard_at:
            # The slower the network, the rarer the probes.
            node.check_due_at = monotonic() + 2 * min(monotonic() - began_at, CHECK_SECONDS_MAX)
            return
        node.avoided_until = monotonic() + AVOID_SECONDS
        if node is self.nodes.current:
            self.nodes.current = first
        for stream in filter(None, (reference() for reference in self._connections.keyrefs())):
            target, loop = self._connections[stream]
            if target is node and loop is None:
                _shut_down(stream)
            elif target is node and loop is not None:
                with suppress(RuntimeError):  # The loop is closed.
                    loop.call_soon_threadsafe(_shut_down, stream)

    def _first_to_respond(self, node: Node) -> Node | None:
        responses: queue.Queue[Node] = queue.Queue()
        others = [other for other in self.nodes.all if other is not node]
        for targets, seconds in ([node], HEAD_START_SECONDS), (others, CHECK_SECONDS_MAX - HEAD_START_SECONDS):
            for target in targets:
                start(partial(self._probe, target, responses))
            with suppress(queue.Empty):
                return responses.get(timeout=seconds)
        return None

    def _probe(self, node: Node, responses: queue.Queue[Node]) -> None:
        """Any response counts: a node with a separate operator's port returns 404."""
        with suppress(httpx.HTTPError):
            httpx.get(f"{node.url}/health/live", verify=self._tls.get(), timeout=CHECK_SECONDS_MAX)
            node.heard_at = monotonic()
            responses.put(node)


@lru_cache(LISTS_MAX)
def watchdog_of(urls: tuple[str, ...], tls: Local[SSLContext]) -> Local[Watchdog]:
    """All clients of a process share it, since a backend may create a client for each request."""
    return Local(current_owner, partial(Watchdog, urls, tls))


def _shut_down(stream: Any) -> None:
    with suppress(OSError):  # The connection has ended already.
        connection = stream.raw if isinstance(stream, Socket | AsyncSocket) else stream.get_extra_info("socket")
        if isinstance(connection, socket.socket):
            # A TLS socket's own method would drop its encryption while another thread uses it.
            socket.socket.shutdown(connection, socket.SHUT_RDWR)
        elif connection is not None:
            # The sockets of uvloop cannot shut down, but a duplicate can.
            with socket.fromfd(connection.fileno(), connection.family, connection.type) as duplicate:
                duplicate.shutdown(socket.SHUT_RDWR)
