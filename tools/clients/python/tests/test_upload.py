"""`run.pipe` with `stream_uploads=True`."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from threading import Barrier
from typing import Any

import pytest
from conftest import KINDS, Connect, Network, Server, leader
from issuer import token

from starcite import RunStopped, Session, Starcite, StarciteError, _core
from starcite.types import Event

Steps = Mapping[int, Callable[[], object]]


@pytest.fixture(autouse=True)
def _long_uploads(monkeypatch: pytest.MonkeyPatch) -> None:
    """An upload's time limit would hide a break that the client has not noticed."""
    monkeypatch.setattr(_core, "ANSWER_SECONDS", 600.0)


@pytest.fixture
def streaming(connect: Connect) -> Connect:
    return partial(connect, stream_uploads=True)


def words(number: int) -> list[str]:
    return [f"{n} " for n in range(number)]


def stored(chat: Session, types: str = "token") -> list[Event]:
    events: list[Event] = []
    cursor: int | None = 0
    while cursor is not None:
        page = chat.events(cursor=cursor, types=types, limit=1000)
        events += page["events"]
        cursor = page["next_cursor"]
    return events


def texts(chat: Session) -> list[Any]:
    return [event["payload"]["text"] for event in stored(chat)]


def producer_count(chat: Session) -> int:
    return len({event["producer_id"] for event in stored(chat)})


def wait_for(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.02)


def wait_for_parts(chat: Session, number: int) -> None:
    wait_for(lambda: len(stored(chat)) >= number)


def pipe_through(chat: Session, number: int, steps: Steps) -> None:
    """Pipes words. After each, the model takes its step, and is silent until a reader has the word."""

    def model() -> Iterator[str]:
        for n, word in enumerate(words(number)):
            yield word
            steps.get(n, int)()
            wait_for_parts(chat, n + 1)

    with chat.run() as run:
        assert run.pipe(model()) == "".join(words(number))
    assert texts(chat) == words(number)


def pipe_both_through(clients: list[Starcite], break_it: Callable[[], None]) -> None:
    """Breaks something once, in the middle of an answer of each client."""
    middle = Barrier(len(clients), break_it, timeout=60)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda client: pipe_through(client.create(), 4, {1: middle.wait}), clients))


def test_one_request_carries_an_answer_and_an_empty_source_sends_none(streaming: Connect, network: Network) -> None:
    chat = streaming(network.url).create()
    network.answers_to_lose = 1
    with chat.run() as run:
        assert run.pipe(iter(["", None])) == ""
    assert network.answers_to_lose == 1
    # The response to a batch would be lost before the second word.
    pipe_through(chat, 5, {n: lambda: wait_for(lambda: network.answers_to_lose == 1) for n in range(5)})
    assert (network.answers_to_lose, producer_count(chat)) == (0, 1)


def test_events_and_text_equal_those_of_batches(connect: Connect, token_url: str) -> None:
    def write(stream_uploads: bool) -> tuple[str, list[dict[str, Any]]]:
        chat = connect(token_url, token(3600), stream_uploads=stream_uploads).create()
        with chat.run() as run:

            def model() -> Iterator[object]:
                yield from ["a\n\u2028", {"type": "delta", "text": "😀", "n": [1.5]}, b"\xe2", b"\x82\xac"]
                run.append("note", {"text": "during"})
                yield from ["b", 1_500_000 * "x", "c"]

            run.append("note", {"text": "before"})
            text = run.pipe(model(), "part", source="model", metadata={"step": 1}, refs={"to_seq": 1})
            run.append("note", {"text": "after"})
        varying = dict.fromkeys(["producer_id", "producer_seq", "inserted_at"])
        return text, [
            {**event, **varying, "metadata": {**event["metadata"], "starcite_run": None}}
            for event in stored(chat, "part,note")
        ]

    assert write(True) == write(False)


def test_a_killed_server_loses_and_doubles_nothing(connect_either: Connect, server: Server) -> None:
    def restart() -> None:
        server.kill()
        server.start()

    pipe_both_through([connect_either(kind, server.url, stream_uploads=True) for kind in KINDS], restart)


def test_a_killed_leader_loses_and_doubles_nothing(connect_either: Connect, cluster: list[Server]) -> None:
    first = leader(cluster)
    url = next(node for node in cluster if node is not first).url
    pipe_both_through([connect_either(kind, url, stream_uploads=True) for kind in KINDS], first.kill)


def test_a_broken_connection_loses_and_doubles_nothing(streaming: Connect, network: Network) -> None:
    pipe_through(streaming(network.url).create(), 5, {1: network.cut, 3: network.cut})


def test_a_server_that_stays_unavailable_is_an_error(streaming: Connect, network: Network) -> None:
    with streaming(network.url, retry_seconds=0).create().run() as run:
        network.answers_to_lose = 1
        with pytest.raises(StarciteError, match="connection_lost") as lost:
            run.pipe(iter(["a"]))
    assert lost.value.may_be_done


def test_an_expired_token_is_renewed(connect_either: Connect, token_url: str) -> None:
    def write(kind: str) -> None:
        asked: list[None] = []

        def ask() -> str:
            asked.append(None)
            return token(2 if len(asked) == 1 else 3600)

        chat = connect_either(kind, token_url, ask, stream_uploads=True).create()
        pipe_through(chat, 2, {0: lambda: wait_for(lambda: len(asked) > 1)})

    with ThreadPoolExecutor() as pool:
        list(pool.map(write, KINDS))


def test_a_stop_ends_a_slow_model(streaming: Connect, shared_server: Server) -> None:
    chat = streaming(shared_server.url).create()

    def model() -> Iterator[str]:
        for n in count():
            yield f"{n} "
            if n == 2:
                chat.stop()
            time.sleep(0.02)

    with chat.run() as run:
        run.pipe(model())
    assert stored(chat, "run.ended")[0]["payload"]["status"] == "stopped"
    assert texts(chat) == words(max(len(texts(chat)), 3))


def test_a_stop_in_the_middle_of_an_upload_loses_no_part(shared_server: Server) -> None:
    parts = [200 * word for word in words(1000)]
    taken: list[str] = []

    def model() -> Iterator[str]:
        for part in parts:
            taken.append(part)
            yield part

    with Starcite(shared_server.url, stream_uploads=True) as starcite:
        chat = starcite.create()
        with chat.run() as run:
            chat.stop()
            with pytest.raises(RunStopped):
                run.pipe(model())
        assert texts(chat) == taken


def test_a_refused_part_and_a_failing_source_are_errors(streaming: Connect, shared_server: Server) -> None:
    def failing() -> Iterator[str]:
        yield "a"
        raise OSError("no money left")

    def endless() -> Iterator[str]:
        while True:
            yield "x"
            time.sleep(0.02)

    chat = streaming(shared_server.url).create()
    with chat.run() as run:
        with pytest.raises(OSError, match="no money left"):
            run.pipe(failing())
        with pytest.raises(StarciteError, match="invalid_event"):
            run.pipe(endless(), source="")
    assert texts(chat) == ["a"]


def test_a_lost_run_is_an_error(streaming: Connect, shared_server: Server) -> None:
    chat = streaming(shared_server.url).create()

    def model() -> Iterator[str]:
        yield "a"
        wait_for_parts(chat, 1)
        with chat.run(takeover=True):
            pass
        yield "b"

    with pytest.raises(StarciteError, match="run_ended"), chat.run() as run:
        run.pipe(model())
    assert texts(chat) == ["a"]


def test_a_fast_model_waits_for_the_server(streaming: Connect, shared_server: Server) -> None:
    chat = streaming(shared_server.url).create()
    parts = [50_000 * word for word in words(40)]

    def model() -> Iterator[str]:
        yield from parts
        assert chat.get()["last_seq"] > 20

    with chat.run() as run:
        run.pipe(model())
    assert texts(chat) == parts
    assert producer_count(chat) == 1


def test_an_upload_is_bounded_in_time(streaming: Connect, network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    chat = streaming(network.url).create()
    monkeypatch.setattr(_core, "ANSWER_SECONDS", 0.5)

    def model() -> Iterator[str]:
        for n in count():
            yield f"{n} "
            wait_for_parts(chat, n + 1)
            if len(set(network.appends)) > 1:
                return

    with chat.run() as run:
        text = run.pipe(model())
    assert "".join(texts(chat)) == text
    assert producer_count(chat) == 1
