"""Real servers for the tests, and a network between them and the client that can fail."""

from __future__ import annotations

import contextlib
import os
import random
import signal
import socket
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from http.server import ThreadingHTTPServer
from itertools import cycle, takewhile
from pathlib import Path
from typing import Any

import httpx
import pytest
from blocking import Loop, blocking
from gateway import Gateway
from issuer import Issuer

from starcite import AsyncStarcite, Starcite
from starcite import _core as core
from starcite._route import route_to
from starcite._watchdog import Watchdog, watchdog_of

READY_SECONDS = 60
_PORT_CLAIMS: list[socket.socket] = []


def free_port() -> int:
    """A port that stays free before its server starts and while that is down. The kernel assigns only higher ports,
    and the UDP port of the same number reserves it against tests in other processes."""
    while True:
        port, claim = random.randrange(11_000, 20_000), socket.socket(type=socket.SOCK_DGRAM)
        with contextlib.suppress(OSError), socket.socket() as probe:
            claim.bind(("127.0.0.1", port))
            probe.bind(("127.0.0.1", port))
            _PORT_CLAIMS.append(claim)
            return port
        claim.close()


def program() -> str:
    """The server's program."""
    path = os.environ.get("STARCITE")
    if not path or not Path(path).is_file():
        pytest.exit("STARCITE must name the server's program, such as target/debug/starcite", 2)
    return path


class Server:
    """A process of the server. It keeps port and data when it is killed and started again."""

    def __init__(self, directory: Path, settings: Mapping[str, str] | None = None) -> None:
        """Without settings it asks for no tokens."""
        self.name = directory.name
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.data = directory / "data"
        self._log = directory / "log"
        self._settings = {"PORT": str(self.port), "STARCITE_DATA_DIR": str(self.data), **(settings or {})}
        self._arguments = ["serve"] if settings else ["dev", "--data-dir", str(self.data)]
        directory.mkdir(parents=True, exist_ok=True)

    def start(self) -> None:
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                [program(), *self._arguments],
                stdout=log,
                stderr=log,
                stdin=subprocess.DEVNULL,
                env={**os.environ, **self._settings},
            )

    def wait(self) -> None:
        """Returns once it takes requests."""
        end = time.monotonic() + READY_SECONDS
        while True:
            try:
                urllib.request.urlopen(f"{self.url}/health/ready", timeout=2).close()
                return
            except OSError:
                log = self._log.read_text()
                assert self._process.poll() is None, f"the server has ended:\n{log}"
                assert time.monotonic() < end, f"the server is not ready after {READY_SECONDS} seconds:\n{log}"
                time.sleep(0.05)

    def send_signal(self, number: int) -> None:
        self._process.send_signal(number)

    def kill(self) -> None:
        self._process.send_signal(signal.SIGKILL)
        self._process.wait()


def leader(cluster: list[Server]) -> Server:
    """The node that leads the only group. A busy machine can cause an election at any time, so this waits for one."""
    end = time.monotonic() + READY_SECONDS
    for node in takewhile(lambda _: time.monotonic() < end, cycle(cluster)):
        command = [program(), "ops", "--data-dir", str(node.data), "members"]
        members = subprocess.run(command, capture_output=True, timeout=READY_SECONDS)
        for line in members.stdout.decode().splitlines():
            if "leads=1 " in line:
                return next(node for node in cluster if f"node={node.name} " in line)
        time.sleep(0.05)
    raise AssertionError("no node knows a leader")


class Network:
    """Passes connections on to a port, and fails on demand."""

    def __init__(self, port: int) -> None:
        self.port = port
        #: Answers to appends that do not arrive. The server has carried the requests out.
        self.answers_to_lose = 0
        #: Whether connections stay open and nothing comes through.
        self.is_silent = False
        self.connection_count = 0
        #: The request line of each append. Only uploads and probes have a query.
        self.appends: list[str] = []
        #: Whether it holds back a streamed request until its end, as nginx does by default.
        self.buffers = False
        #: Whether it responds to a streamed request with 411.
        self.requires_length = False
        #: Whether responses lack `streamed_ms`, as those of a cluster of 0.7.0 can.
        self.hides_streamed_ms = False
        self._sockets: list[socket.socket] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self) -> None:
        """Ends all connections."""
        sockets, self._sockets = self._sockets, []
        for one in sockets:
            _end(one)

    def close(self) -> None:
        _end(self._listener)
        self.cut()

    def _accept(self) -> None:
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:
                return
            try:
                server = socket.create_connection(("127.0.0.1", self.port))
            except OSError:
                client.close()
                continue
            for one in (client, server):
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.connection_count += 1
            self._sockets += [client, server]
            _Connection(self, client, server)


class _Connection:
    def __init__(self, network: Network, client: socket.socket, server: socket.socket) -> None:
        self._network, self._is_append = network, False
        self._is_streamed, self._held = False, b""
        for ends in [(client, server), (server, client)]:
            threading.Thread(target=self._pass_on, args=(*ends, ends[0] is client), daemon=True).start()

    def _pass_on(self, source: socket.socket, target: socket.socket, is_request: bool) -> None:
        try:
            while data := source.recv(65536):
                while self._network.is_silent:
                    time.sleep(0.01)
                if is_request:
                    data = self._request_part(source, data)
                elif self._is_append and self._network.answers_to_lose > 0:
                    self._network.answers_to_lose -= 1
                    break
                elif self._network.hides_streamed_ms:
                    # The body must keep its length.
                    data = data.replace(b'"streamed_ms"', b'"xxxxxxxxxxx"')
                target.sendall(data)
        except OSError:
            pass
        _end(source)
        _end(target)

    def _request_part(self, client: socket.socket, data: bytes) -> bytes:
        """What the server receives after the client has sent these bytes."""
        network = self._network
        if b" HTTP/1.1\r\n" in data:
            line = data.partition(b"\r\n")[0].decode()
            self._is_append = line.startswith("POST") and "/append" in line
            self._is_streamed = b"transfer-encoding: chunked" in data.lower()
            if self._is_append:
                network.appends.append(line)
            if self._is_streamed and network.requires_length:
                client.sendall(b"HTTP/1.1 411 Length Required\r\ncontent-length: 0\r\n\r\n")
        if self._is_streamed and network.requires_length:
            return b""
        self._held += data
        if self._is_streamed and network.buffers and not self._held.endswith(b"\r\n0\r\n\r\n"):
            return b""
        data, self._held = self._held, b""
        return data


def _end(one: socket.socket) -> None:
    with contextlib.suppress(OSError):  # It may have ended already.
        one.shutdown(socket.SHUT_RDWR)
    one.close()


@pytest.fixture(autouse=True)
def _forget_probes() -> None:
    """A port can lead to another proxy in the next test."""
    route_to.cache_clear()
    watchdog_of.cache_clear()


@pytest.fixture
def long_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy machine can exceed the usual timeouts of a request."""
    monkeypatch.setattr(Watchdog, "timeout", lambda *_: httpx.Timeout(120))


@pytest.fixture
def without_probes(long_timeouts: None, monkeypatch: pytest.MonkeyPatch) -> None:
    """The client leaves a node only after an error. A busy machine can make a healthy node look silent."""
    for name in ("QUIET_SECONDS", "IDLE_QUIET_SECONDS"):
        monkeypatch.setattr(f"starcite._watchdog.{name}", 3600)


@pytest.fixture(scope="session")
def shared_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A server that no test kills."""
    server = Server(tmp_path_factory.mktemp("shared"))
    server.start()
    server.wait()
    yield server
    server.kill()


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    """A server for one test."""
    server = Server(tmp_path)
    server.start()
    server.wait()
    yield server
    server.kill()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[list[Server]]:
    """Three nodes with a copy of everything each."""
    peers = ",".join(f"node{n}@127.0.0.1:{free_port()}" for n in range(3))
    nodes = []
    for n in range(3):
        settings = {
            "STARCITE_AUTH_MODE": "none",
            "STARCITE_BIND": "127.0.0.1",
            "STARCITE_CORES": "1",
            "STARCITE_NUM_GROUPS": "1",
            "CLUSTER_NODES": peers,
            "NODE_NAME": f"node{n}",
            "SECRET_KEY_BASE": "a secret of the tests, of 32 bytes at least",
        }
        nodes.append(Server(tmp_path / f"node{n}", settings))
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait()
    yield nodes
    for node in nodes:
        node.kill()


@pytest.fixture(scope="session")
def token_url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A server that requires the tokens of `issuer.token`."""
    issuer = ThreadingHTTPServer(("127.0.0.1", 0), Issuer)
    threading.Thread(target=issuer.serve_forever, daemon=True).start()
    settings = {
        "STARCITE_AUTH_MODE": "jwt",
        "STARCITE_AUTH_JWT_ISSUER": "https://issuer.example",
        "STARCITE_AUTH_JWT_AUDIENCE": "starcite-api",
        "STARCITE_AUTH_JWT_REACH": "own",
        "STARCITE_AUTH_JWT_LEEWAY_SECONDS": "0",
        "STARCITE_AUTH_JWKS_URL": f"http://127.0.0.1:{issuer.server_port}/jwks.json",
        "STARCITE_BIND": "127.0.0.1",
        "SECRET_KEY_BASE": "a secret of the tests, of 32 bytes at least",
    }
    server = Server(tmp_path_factory.mktemp("tokens"), settings)
    server.start()
    server.wait()
    yield server.url
    server.kill()
    issuer.shutdown()


@pytest.fixture(scope="session")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[int, Path]]:
    """The port of a server with the certificate and the operator's port of `init`, and its CA's file."""
    files, ops_port = tmp_path_factory.mktemp("init"), free_port()
    subprocess.run([program(), "init", str(files), "--nodes", "a@127.0.0.1"], check=True)
    settings = {
        "STARCITE_AUTH_MODE": "none",
        "STARCITE_BIND": "127.0.0.1",
        "STARCITE_CORES": "1",
        "STARCITE_NUM_GROUPS": "1",
        "STARCITE_OPS_PORT": str(ops_port),
        "STARCITE_TLS_CERT": str(files / "a/server.pem"),
        "STARCITE_TLS_KEY": str(files / "a/server.key"),
    }
    server = Server(tmp_path_factory.mktemp("secured"), settings)
    server.url = f"http://127.0.0.1:{ops_port}"
    server.start()
    server.wait()
    yield server.port, files / "ca.pem"
    server.kill()


@pytest.fixture
def network(shared_server: Server) -> Iterator[Network]:
    """A network in front of the shared server."""
    network = Network(shared_server.port)
    yield network
    network.close()


@pytest.fixture
def gateway(shared_server: Server) -> Iterator[Gateway]:
    """A gateway in front of the shared server."""
    gateway = Gateway(shared_server.port)
    yield gateway
    gateway.close()


@pytest.fixture(scope="session")
def loop() -> Iterator[Loop]:
    loop = Loop()
    yield loop
    loop.stop()


Connect = Callable[..., Starcite]
KINDS = ["sync", "async"]


def make(
    loop: Loop,
    kind: str,
    url: str | list[str],
    token: core.Token = None,
    retry_seconds: float = 30,
    **options: Any,
) -> Starcite:
    if kind == "sync":
        return Starcite(url, token, retry_seconds=retry_seconds, **options)
    return blocking(AsyncStarcite(url, token, retry_seconds=retry_seconds, **options), loop)


@pytest.fixture(scope="session", params=KINDS)
def starcite(request: pytest.FixtureRequest, loop: Loop, shared_server: Server) -> Iterator[Starcite]:
    """A client of the shared server. The test runs for both kinds."""
    with make(loop, request.param, shared_server.url) as client:
        yield client


@pytest.fixture
def connect_either(loop: Loop) -> Iterator[Connect]:
    """Makes clients of the kind that is asked for."""
    with contextlib.ExitStack() as clients:
        yield lambda *wanted, **fields: clients.enter_context(make(loop, *wanted, **fields))


@pytest.fixture(params=KINDS)
def connect(request: pytest.FixtureRequest, connect_either: Connect) -> Connect:
    """Makes clients of one kind. The test runs for both."""
    return partial(connect_either, request.param)


@pytest.fixture
def connect_both(connect_either: Connect) -> Callable[[str], list[Starcite]]:
    """Makes a client of each kind, for tests that take long."""
    return lambda url: [connect_either(kind, url) for kind in KINDS]


@pytest.fixture
def anyio_backend() -> str:
    """What runs the tests that are marked with `anyio`."""
    return "asyncio"
