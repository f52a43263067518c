"""The client's own HTTP/1.1, and what it leaves to httpx."""

from __future__ import annotations

import asyncio
import gzip
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from random import Random
from typing import Any

import httpx
import pytest
from conftest import Connect, Network, Server, free_port
from test_upload import wait_for

from starcite import AsyncStarcite, Starcite, StarciteError, _background
from starcite._core import Response
from starcite._wire import HEAD_BYTES_MAX, Origin, ResponseReader

OK = b"HTTP/1.1 200 OK\r\n"
WHOLE = OK + b"Content-Length: 2\r\n\r\n{}"
CHUNKED = OK + b"transfer-encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n"
ZIPPED = gzip.compress(b"{}")

#: Responses with the body `{}`, and whether their connection takes another request.
VALID = {
    WHOLE: True,
    CHUNKED + b"0\r\n\r\n": True,
    CHUNKED + b"0\r\ncontent-encoding: gzip\r\n\r\n": True,
    b"HTTP/1.1 103 Early Hints\r\ncontent-encoding: gzip\r\n\r\n" + WHOLE: True,
    OK + b"content-encoding: gzip\r\ncontent-length: %d\r\n\r\n" % len(ZIPPED) + ZIPPED: True,
    OK + b"connection: close\r\ncontent-length: 2\r\n\r\n{}": False,
    b"HTTP/1.0 200 OK\r\ncontent-length: 2\r\n\r\n{}": False,
    OK + b"\r\n{}": False,
}
INVALID = [b"", OK, WHOLE[:-1], CHUNKED, b"SSH-2.0\r\n", b"HTTP/1.1 100 Continue\r\n\r\n"]


def read(reader: ResponseReader, data: bytes, random: Random) -> Response | None:
    """Feeds the bytes in random pieces, and then their end."""
    while data:
        size = random.choice([1, 2, 7, 100])
        if response := reader.feed(data[:size]):
            return response
        data = data[size:]
    return reader.feed(b"")


def test_a_response_can_be_cut_anywhere() -> None:
    random, reader = Random(0), ResponseReader()
    for data, keeps_alive in random.choices([*VALID.items()], k=200):
        response = read(reader, data, random)
        assert response is not None
        assert (response.status, response.content, reader.keeps_alive) == (200, b"{}", keeps_alive), data
        reader = reader if keeps_alive else ResponseReader()
    for data in INVALID:
        with pytest.raises(httpx.RemoteProtocolError):
            read(ResponseReader(), data, random)
    with pytest.raises(httpx.RemoteProtocolError, match="exceeds"):
        ResponseReader().feed(OK + b"a: " + b"b" * HEAD_BYTES_MAX)


@pytest.mark.parametrize("more", [b"HTTP/1.1 408 Timeout\r\ncontent-length: 1\r\n\r\n!", b"H", b"?"])
def test_bytes_after_a_response_end_its_connection(more: bytes) -> None:
    reader = ResponseReader()
    assert reader.feed(WHOLE + more) == (200, {"content-length": "2"}, b"{}")
    assert not reader.keeps_alive


@pytest.mark.parametrize("is_proxied", [False, True])
def test_a_proxy_from_the_environment_gets_all_requests_unless_the_host_is_exempt(
    connect: Connect, network: Network, shared_server: Server, monkeypatch: pytest.MonkeyPatch, is_proxied: bool
) -> None:
    monkeypatch.setenv("http_proxy", network.url)
    monkeypatch.setenv("no_proxy", "other.test" if is_proxied else "other.test, 127.0.0.1")
    chat = connect(shared_server.url, stream_uploads=True).create()
    network.answers_to_lose = 1
    assert chat.append("message", {})["deduped"] == is_proxied
    with chat.run() as run:
        run.pipe(iter("ab"))
    assert [event["payload"]["text"] for event in chat.events(types="token")["events"]] == ["a", "b"]
    assert (len(network.appends) >= 3, network.connection_count > 0) == (is_proxied, is_proxied)


def test_the_client_bypasses_no_proxy_that_httpx_would_use(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing is sent."""
    monkeypatch.setenv("all_proxy", "http://proxy.test")
    urls = ["http://a.test", "https://b.a.test:4000", "http://ba.test", "http://a.localhost", "http://[::1]:4000"]
    direct = []
    for exempt in ["", "*", "a.test", ".a.test", "a.test:1", "localhost", "::1", "c.test, .test"]:
        monkeypatch.setenv("no_proxy", exempt)
        with httpx.Client(verify=False) as http:
            for url in filter(lambda url: Origin(url).is_direct, urls):
                assert http._transport_for_url(httpx.URL(url)) is http._transport, (exempt, url)
                direct.append(url)
    assert set(direct) == set(urls)


class Balancer(BaseHTTPRequestHandler):
    """Sets cookies, and responds with what it has received."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        body = f'["{self.path}","{self.headers["cookie"]}","{self.headers["authorization"]}"]'.encode()
        head = b"set-cookie: node=a; Path=/\r\nset-cookie: zone=b; Path=/\r\ncontent-length: %d\r\n\r\n" % len(body)
        self.wfile.write(OK + head + body)

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture
def balancer() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Balancer) as http:
        threading.Thread(target=http.serve_forever, args=[0.01], daemon=True).start()
        yield f"127.0.0.1:{http.server_port}"
        http.shutdown()


@pytest.mark.parametrize(("user", "authorization"), [("", "None"), ("a:b@", "Basic YTpi")])
def test_a_balancer_gets_its_prefix_cookies_and_password(
    connect: Connect, balancer: str, user: str, authorization: str
) -> None:
    chat: Any = connect(f"http://{user}{balancer}/chats/").session("é /")
    path = "/chats/v1/sessions/%C3%A9%20%2F"
    assert [chat.get(), chat.get()] == [[path, "None", authorization], [path, "node=a; zone=b", authorization]]


def test_a_connection_is_reused_until_the_server_ends_it_or_refuses_an_upload(
    connect: Connect, network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    for kind in ("sync", "async"):
        monkeypatch.setattr(f"starcite._{kind}_connections.IDLE_SECONDS_MAX", 3600)
    client = connect(network.url, retry_seconds=0)
    chat = client.create()
    for _ in range(3):
        chat.append("message", {})
    network.cut()
    chat.get()
    assert network.connection_count == 2
    with pytest.raises(StarciteError):
        client._request("POST", "/v1/sessions/missing/append", upload=lambda _: b"{}\n")
    chat.get()
    assert network.connection_count == 3


def test_large_bodies_pass_with_and_without_tls(
    connect: Connect, secured: tuple[int, Path], shared_server: Server
) -> None:
    payload = {"text": Random(0).randbytes(100_000).hex()}
    for url in (shared_server.url, f"https://127.0.0.1:{secured[0]}"):
        chat = connect(url, ca_file=secured[1]).create()
        chat.append_batch([{"type": "file", "payload": payload}] * 2)
        assert [event["payload"] for event in chat.events()["events"]] == [payload] * 2


def test_a_large_response_is_whole_if_tls_ends_abruptly(connect: Connect, secured: tuple[int, Path]) -> None:
    files, text = secured[1].parent / "a", "a" * 3_000_000
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(files / "server.pem", files / "server.key")

    def respond() -> None:
        with tls.wrap_socket(listener.accept()[0], server_side=True) as connection:
            connection.recv(4096)
            connection.sendall(OK + f'\r\n"{text}"'.encode())

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=respond, daemon=True).start()
        client = connect(f"https://127.0.0.1:{listener.getsockname()[1]}", ca_file=secured[1], retry_seconds=0)
        assert len(client._request("GET", "/")) == len(text)


def test_a_name_with_several_addresses_connects_and_a_cancellation_closes_all_sockets(
    shared_server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    sockets: list[socket.socket] = []
    ports = [free_port(), shared_server.port, shared_server.port]

    async def resolve(*_: object, **__: object) -> list[Any]:
        return [socket.getaddrinfo("127.0.0.1", port, type=socket.SOCK_STREAM)[0] for port in ports]

    async def test() -> None:
        loop = asyncio.get_running_loop()
        sock_connect = loop.sock_connect

        def record(raw: socket.socket, address: Any) -> Any:
            sockets.append(raw)
            return sock_connect(raw, address)

        vars(loop).update(getaddrinfo=resolve, sock_connect=record)
        for turns in range(20):
            async with AsyncStarcite("http://localhost", retry_seconds=0) as client:
                call = asyncio.create_task(client._request("GET", "/health/live"))
                for _ in range(turns):
                    await asyncio.sleep(0)
                is_cancelled = call.cancel()
                await asyncio.wait([call])
                assert call.cancelled() == is_cancelled
        async with AsyncStarcite("http://localhost", retry_seconds=0) as client:
            await client.create()

    monkeypatch.setattr("starcite._sockets.NEXT_ADDRESS_SECONDS", 0)
    asyncio.run(test())
    assert {raw.fileno() for raw in sockets} == {-1}


@pytest.mark.parametrize(("size", "error"), [(1, "ReadTimeout"), (20_000_000, "WriteTimeout")])
def test_a_server_that_reads_nothing_causes_a_timeout(
    connect: Connect, monkeypatch: pytest.MonkeyPatch, size: int, error: str
) -> None:
    monkeypatch.setattr("starcite._watchdog.Watchdog.timeout", lambda *_: httpx.Timeout(0.05, connect=60))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = connect(f"http://127.0.0.1:{silent.getsockname()[1]}", retry_seconds=0)
        with pytest.raises(StarciteError, match=error) as raised:
            client._request("POST", "/", b" " * size)
    assert raised.value.may_be_done


def test_an_append_is_one_write_and_reuses_a_thread(shared_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    writes, threads, send = list[bytes](), set[threading.Thread](), socket.socket.sendall

    def record(one: socket.socket, data: bytes) -> None:
        if chat.id.encode() in data:
            writes.append(data)
            threads.add(threading.current_thread())
            monkeypatch.setattr(_background, "IDLE_THREAD_SECONDS", 3600 if len(writes) < 3 else 0.01)
        send(one, data)

    with Starcite(shared_server.url) as client:
        chat, workers = client.create(), _background._Workers()
        monkeypatch.setattr(_background._workers, "get", lambda: workers)
        monkeypatch.setattr(socket.socket, "sendall", record)
        for _ in range(2):
            chat.append("message", {})
            wait_for(lambda: bool(workers._idle))
        chat.append("message", {})
    assert [data[:4] + data[-2:] for data in writes] == [b"POST]}"] * 3
    (thread,) = threads
    wait_for(lambda: not thread.is_alive())


def test_httpx_serves_if_the_parser_does_not_load(shared_server: Server) -> None:
    program = f"""
import sys
sys.modules["httptools"] = None
from starcite import Starcite
with Starcite({shared_server.url!r}) as client:
    assert client.create().append("message", {{}})["seq"] == 1
"""
    subprocess.run([sys.executable, "-c", program], check=True, cwd=Path(__file__).parent.parent)
