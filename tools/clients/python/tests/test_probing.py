"""`run.pipe` by default: uploads where a probe has succeeded, and lingering batches elsewhere."""

from __future__ import annotations

import asyncio
import os
import shutil
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from itertools import count
from pathlib import Path

import certifi
import pytest
from conftest import KINDS, Connect, Network, Server
from issuer import token
from test_upload import pipe_through, stored, texts, wait_for, wait_for_parts, words

from starcite import AsyncStarcite, Session, Starcite, _core, _route
from starcite._route import Route, route_to
from starcite._tls import shared_tls


def uploads(network: Network) -> list[str]:
    return [line for line in network.appends if "?run=" in line]


def probes(network: Network) -> list[str]:
    return [line for line in network.appends if "?producer_id=" in line]


def batches(network: Network) -> list[str]:
    return [line for line in network.appends if "?" not in line]


def assume_streaming(url: str) -> None:
    route_to(url).probed({"streamed_ms": 200})


def pipe_until(chat: Session, is_done: Callable[[int], object]) -> None:
    """Pipes 50 words a second, and checks that they are one message."""

    def model() -> Iterator[str]:
        for n in range(3000):
            if is_done(n):
                return
            yield f"{n} "
            time.sleep(0.02)
        raise AssertionError("the condition never held")

    with chat.run() as run:
        text = run.pipe(model())
    assert [event["payload"]["text"] for event in chat.events(last=9, types="token", join="text")["events"]] == [text]


def test_300_tokens_take_at_most_12_requests(connect_either: Connect, shared_server: Server) -> None:
    def is_within_budget(kind: str) -> bool:
        network = Network(shared_server.port)
        networks.append(network)
        pipe_until(connect_either(kind, network.url).create(), lambda n: n == 300 or len(network.appends) > 12)
        assert probes(network)
        return len(network.appends) <= 12

    networks: list[Network] = []
    # An overloaded server can fail a probe. Each attempt has a URL that the process does not know.
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda kind: any(is_within_budget(kind) for _ in range(20)), KINDS))
    for network in networks:
        network.close()
    assert all(results), [len(network.appends) for network in networks]


def test_the_next_client_streams_without_a_probe(
    connect: Connect, token_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    # An overloaded server must not look like a proxy that buffers.
    monkeypatch.setattr(_route, "BUFFERED_SECONDS_MIN", 600)
    network = Network(int(token_url.rpartition(":")[2]))

    def has_streamed(_: int) -> bool:
        route_to(network.url)._has_failed = False
        return bool(uploads(network))

    chat = connect(network.url, token(3600)).create()
    pipe_until(chat, has_streamed)
    assert chat.get()["last_seq"] == len(stored(chat)) + 2
    network.appends.clear()
    pipe_through(connect(network.url, token(3601)).create(), 3, {})
    assert network.appends == uploads(network)
    network.close()


def test_uploads_and_appends_share_a_producer_despite_lost_responses(connect: Connect, network: Network) -> None:
    assume_streaming(network.url)
    chat = connect(network.url).create()
    with chat.run() as run:

        def model() -> Iterator[str]:
            for n in range(0, 6, 2):
                network.answers_to_lose = 1
                run.append("token", {"text": f"{n} "})
                yield f"{n + 1} "
                wait_for_parts(chat, n + 2)

        run.pipe(model())
    assert uploads(network)
    assert texts(chat) == words(6)
    assert [event["producer_seq"] for event in stored(chat)] == [1, 2, 3, 4, 5, 6]


@pytest.mark.parametrize("obstacle", ["buffers", "requires_length", "hides_streamed_ms"])
def test_batches_linger_where_uploads_do_not_work(connect: Connect, network: Network, obstacle: str) -> None:
    setattr(network, obstacle, True)
    began_at = time.monotonic()
    pipe_until(connect(network.url).create(), lambda n: n >= 20 and route_to(network.url)._has_failed)
    assert not uploads(network)
    assert len(batches(network)) <= 3 + 10 * (time.monotonic() - began_at)


@pytest.mark.parametrize("obstacle", ["buffers", "requires_length", "hides_streamed_ms"])
def test_an_answer_returns_to_batches(
    connect: Connect, network: Network, obstacle: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    setattr(network, obstacle, True)
    monkeypatch.setattr(_route, "BUFFERED_SECONDS_MIN", 0.2)
    monkeypatch.setattr(_core, "ANSWER_SECONDS", 3.0)
    route = route_to(network.url)

    def has_returned(_: int) -> bool:
        if batches(network) and route._has_failed and not uploads(network):
            assume_streaming(network.url)
        return bool(uploads(network)) and not route.streams() and "?" not in network.appends[-1]

    pipe_until(connect(network.url).create(), has_returned)


def test_the_first_part_the_end_and_a_stop_do_not_linger(
    connect: Connect, network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in KINDS:
        monkeypatch.setattr(f"starcite._{module}.LINGER_SECONDS", 3600)
    network.buffers = True
    chat = connect(network.url).create()
    with chat.run(ttl_seconds=3600) as run:

        def model(first: int) -> Iterator[str]:
            yield f"{first} "
            wait_for_parts(chat, first + 1)
            yield f"{first + 1} "
            if first:
                chat.stop()
                wait_for(lambda: run.is_stopped)
                yield from (f"{n} " for n in count(first + 2))

        run.pipe(model(0))
        run.pipe(model(2))
    assert texts(chat) == words(5)


def test_explicit_batches_neither_probe_nor_linger(
    connect: Connect, network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in KINDS:
        monkeypatch.setattr(f"starcite._{module}.LINGER_SECONDS", 3600)
    chat = connect(network.url, stream_uploads=False).create()
    pipe_through(chat, 4, {1: lambda: assume_streaming(network.url)})
    assert network.appends == batches(network)


def test_open_uploads_block_no_request_and_reuse_their_connections(
    network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_core, "ANSWER_SECONDS", 600.0)
    monkeypatch.setattr("starcite._async_connections.IDLE_SECONDS_MAX", 3600)
    monkeypatch.setattr("starcite._async_connections.REQUESTS_MAX", 2)
    assume_streaming(network.url)

    async def model(end: asyncio.Event) -> AsyncIterator[str]:
        yield "a"
        await end.wait()

    async def test() -> None:
        async with AsyncStarcite(network.url) as starcite, AsyncExitStack() as stack:
            chats = [await starcite.create() for _ in range(10)]
            runs = [await stack.enter_async_context(chat.run(ttl_seconds=3600)) for chat in chats]
            for seq in (2, 3, 4):
                end = asyncio.Event()
                pipes = asyncio.gather(*(run.pipe(model(end)) for run in runs))
                for chat in chats:
                    while (await chat.get())["last_seq"] < seq:
                        assert not pipes.done()
                        await asyncio.sleep(0.02)
                end.set()
                await pipes

    asyncio.run(test())
    # Each run needs one connection to watch and one to upload.
    assert (len(uploads(network)), network.connection_count) == (30, 21)


@pytest.mark.parametrize("streams", [False, True])
def test_a_timeout_keeps_the_parts_and_leaves_no_task(
    network: Network, streams: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("CANCELLED_END_SECONDS", "LINGER_SECONDS", "PROBE_PAUSE_SECONDS"):
        monkeypatch.setattr(f"starcite._async.{name}", 3600)
    if streams:
        assume_streaming(network.url)

    async def test() -> None:
        chat, is_silent = await AsyncStarcite(network.url).create(), asyncio.Event()

        async def model() -> AsyncIterator[str]:
            for word in "abc":
                yield word
                await asyncio.sleep(0.02)
            is_silent.set()
            await asyncio.Event().wait()

        async def write() -> None:
            async with chat.run() as run:
                await run.pipe(model())

        task = asyncio.ensure_future(write())
        await is_silent.wait()
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(task, 0.01)
        _, answer, end = (await chat.events(join="text"))["events"]
        assert (answer["payload"]["text"], end["payload"]["status"]) == ("abc", "failed")
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(test())


def test_a_run_leaves_no_thread(shared_server: Server) -> None:
    before = set(threading.enumerate())
    with Starcite(shared_server.url) as starcite:
        pipe_through(starcite.create(), 3, {})
        wait_for(lambda: set(threading.enumerate()) <= before)


def test_results_expire_and_uploads_renew_them(monkeypatch: pytest.MonkeyPatch) -> None:
    def state_at(seconds: float) -> str:
        monkeypatch.setattr(_route, "monotonic", lambda: seconds)
        return "probe" if route.claim_probe() else "stream" if route.streams() else "batch"

    route = Route()
    assert [state_at(0), state_at(1), state_at(3)] == ["probe", "batch", "probe"]
    route.probed({"streamed_ms": 99})
    assert state_at(6) == "probe"
    route.probed({})
    assert [state_at(305), state_at(306)] == ["batch", "probe"]
    route.probed({"streamed_ms": 100})
    route.uploaded({"streamed_ms": 0}, 0.5)
    assert state_at(600) == "stream"
    route.uploaded({"streamed_ms": 5000}, 5)
    assert [state_at(899), state_at(900)] == ["stream", "probe"]


def test_clients_share_certificates_until_they_change(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    default = shared_tls()
    path = shutil.copy(certifi.where(), tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(path))
    named = shared_tls()
    assert shared_tls() is named is not default
    os.utime(path, (0, 0))
    assert shared_tls() is not named
