"""What users never see: servers that are killed, networks that fail, tokens that end."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import count

import pytest
from conftest import Network, Server, leader
from gateway import Gateway

from starcite import Session, Starcite, StarciteError, _core

Connect = Callable[..., Starcite]
ConnectBoth = Callable[[str], list[Starcite]]


def write_while(clients: list[Starcite], break_it: Callable[[], None]) -> None:
    """Has clients pipe, append and follow while something is broken, and checks that all events are there once."""
    with ThreadPoolExecutor(16) as pool:
        breaking = pool.submit(break_it)
        for written in [pool.submit(write, client.create(), breaking, pool) for client in clients]:
            written.result()
        breaking.result()


def write(chat: Session, breaking: Future[None], pool: ThreadPoolExecutor) -> None:
    def numbers(pause: float) -> Iterator[int]:
        for number in count():
            if number >= 20 and breaking.done():
                return
            yield number
            time.sleep(pause)

    def append(actor: str) -> int:
        return len([chat.append("message", {"n": number}, actor=actor) for number in numbers(0.02)])

    followed = pool.submit(lambda: list(chat.follow()))
    appended = {actor: pool.submit(append, actor) for actor in ("user:1", "user:2")}
    try:
        with chat.run() as run:
            text = run.pipe(f"{number} " for number in numbers(0.005))
        counts = {actor: done.result() for actor, done in appended.items()}
    finally:
        chat.close()  # It ends the follower too.
    events = followed.result()
    assert text.split() == [str(number) for number in range(len(text.split()))]
    assert [event["seq"] for event in events] == list(range(1, len(events) + 1))
    assert "".join(event["payload"]["text"] for event in events if event["type"] == "token") == text
    for actor, appends in counts.items():
        assert [event["payload"]["n"] for event in events if event["actor"] == actor] == list(range(appends))


def test_a_killed_server_loses_and_doubles_nothing(connect_both: ConnectBoth, server: Server) -> None:
    def restart() -> None:
        for _ in range(2):
            time.sleep(0.3)
            server.kill()
            server.start()
            server.wait()

    write_while(connect_both(server.url), restart)


def test_a_cluster_whose_leader_is_killed_loses_and_doubles_nothing(
    connect_both: ConnectBoth, cluster: list[Server]
) -> None:
    balancer = Network(leader(cluster).port)

    def kill_leaders() -> None:
        # First the one that the client is connected to, then one behind another node.
        time.sleep(0.3)
        first = leader(cluster)
        first.kill()
        balancer.port = next(node for node in cluster if node is not first).port
        first.start()
        first.wait()
        second = leader(cluster)
        balancer.port = next(node for node in cluster if node is not second).port
        balancer.cut()
        second.kill()
        second.start()

    write_while(connect_both(balancer.url), kill_leaders)
    balancer.close()


def test_a_network_that_fails_loses_and_doubles_nothing(connect_both: ConnectBoth, network: Network) -> None:
    def fail() -> None:
        for _ in range(5):
            network.answers_to_lose = 2
            time.sleep(0.1)
            network.cut()
            time.sleep(0.05)

    write_while(connect_both(network.url), fail)


def test_a_key_survives_lost_answers(connect: Connect, network: Network) -> None:
    chat = connect(network.url).create()
    for number in range(2):
        network.answers_to_lose = 2
        assert chat.append("approval", {"n": number}, key=str(number))["seq"] == number + 1


def test_a_follower_of_joined_events_goes_on_behind_them(connect: Connect, network: Network) -> None:
    chat = connect(network.url).create()
    for text in "abcd":
        chat.append("message" if text == "a" else "token", {"text": text})
    tokens = chat.follow(types="token", join="text")
    text = ""
    while text != "bcd":
        text += next(tokens)["payload"]["text"]
        assert "bcd".startswith(text)
    network.cut()
    chat.append("token", {"text": "e"})
    assert next(tokens)["payload"] == {"text": "e"}


def test_a_follower_of_the_newest_events_misses_none(connect: Connect, network: Network) -> None:
    chat = connect(network.url).create()
    nothing_yet = chat.follow(last=1, types="late")
    threading.Timer(0.2, network.cut).start()
    threading.Timer(0.4, chat.append, ["late", {}]).start()
    assert next(nothing_yet)["type"] == "late"

    is_over = threading.Event()

    def append() -> None:
        for number in count():
            if is_over.wait(0.02):
                return
            chat.append("n", {"n": number})

    appending = threading.Thread(target=append)
    appending.start()
    events = chat.follow(last=0, types="n")
    first = next(events)["payload"]["n"]
    network.cut()
    numbers = [next(events)["payload"]["n"] for _ in range(10)]
    is_over.set()
    appending.join()
    assert numbers == list(range(first + 1, first + 11))


def test_an_ended_stream_of_changes_reopens_after_a_random_pause(
    connect: Connect, gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_core, "CHANGES_SPREAD_SECONDS", 0.5)
    monkeypatch.setattr(random, "uniform", max)
    changes = connect(gateway.url).changes()
    assert next(changes) == {"kind": "open"}
    began = time.monotonic()
    gateway.cut()
    assert {"kind": "open"} in changes
    assert time.monotonic() - began >= 0.5


def test_a_silent_connection_is_given_up(connect: Connect, network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_core, "ANSWER_SECONDS", 0.5)
    monkeypatch.setattr(_core, "SILENCE_SECONDS", 0.5)
    chat = connect(network.url).create()
    events = chat.follow()
    chat.append("message", {"n": 1})
    assert next(events)["seq"] == 1
    network.is_silent = True
    threading.Timer(1.0, setattr, [network, "is_silent", False]).start()
    assert chat.append("message", {"n": 2})["seq"] == 2
    assert next(events)["seq"] == 2


def test_a_server_that_stays_away_is_an_error_in_time(
    connect: Connect, network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    chat = connect(network.url, retry_seconds=0.2).create()
    network.close()
    pauses, pause = list[float](), _core.Tries.pause

    def record(tries: _core.Tries, error: StarciteError, urls: int) -> float:
        seconds = pause(tries, error, urls)
        if chat.id in error.request:
            pauses.append(seconds)
        return seconds

    monkeypatch.setattr(_core.Tries, "pause", record)
    for call in (chat.get, lambda: chat.append("message", {}), lambda: next(chat.follow())):
        with pytest.raises(StarciteError, match="connection_lost"):
            call()
        assert 0 < sum(pauses) <= 0.2
        pauses.clear()
