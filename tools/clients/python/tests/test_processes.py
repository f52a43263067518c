"""One client in several processes and event loops."""

from __future__ import annotations

import asyncio
import multiprocessing
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pytest
from conftest import Network, Server

from starcite import AsyncStarcite, Session, Starcite, StarciteError


def in_children(*functions: Callable[[], object]) -> None:
    children = [multiprocessing.get_context("fork").Process(target=function) for function in functions]
    for child in children:
        child.start()
    for child in children:
        child.join(60)
        child.kill()
    assert [child.exitcode for child in children] == [0] * len(children)


@pytest.fixture
def client(network: Network) -> Iterator[Starcite]:
    with Starcite(network.url) as client:
        yield client


def test_children_read_their_own_chats_on_their_own_connections(client: Starcite, network: Network) -> None:
    chats = [client.create() for _ in range(4)]

    def read(chat: Session) -> None:
        assert {chat.get()["id"] for _ in range(50)} == {chat.id}
        client.close()

    before = network.connection_count
    in_children(*(partial(read, chat) for chat in chats))
    assert network.connection_count >= before + 4
    read(chats[0])


def test_children_inherit_no_producer_and_no_lock(client: Starcite) -> None:
    chat = client.create()
    append = partial(chat.append, "message", {})
    append()
    with chat._writer._outboxes.get()._lock:
        in_children(append, append)
    assert append()["seq"] == 4
    assert len({event["producer_id"] for event in chat.events()["events"]}) == 3


def test_a_child_appends_to_a_run_and_does_not_end_it(client: Starcite) -> None:
    with client.create().run() as run:
        run.append("token", {})
        in_children(lambda: (run.append("token", {}), run.__exit__(None, None, None)))
        assert run.append("token", {})["seq"] == 4


def test_parent_and_child_both_continue_a_stream(client: Starcite) -> None:
    chat = client.create()
    chat.append("message", {})
    events = chat.follow()
    next(events)
    chat.append("message", {})
    chat.close()

    def read() -> None:
        assert [event["seq"] for event in events] == [2]

    in_children(read)
    read()


def test_a_child_does_not_release_the_batch_of_its_parent(client: Starcite) -> None:
    chat = client.create()
    feed = client.feed(chat.id, pattern=chat.id, lease_seconds=600)
    next(feed)
    in_children(feed.close)
    with pytest.raises(StarciteError, match="already_claimed"):
        client._request("POST", f"/v1/stream/__ds/subscriptions/{chat.id}/claim", {"worker": "other"})
    feed.close()


def test_a_handle_works_in_several_loops_and_their_children(shared_server: Server) -> None:
    starcite = AsyncStarcite(shared_server.url)
    chat = asyncio.run(starcite.create())
    sockets: list[Any] = []

    async def write() -> None:
        for _ in range(5):
            await chat.append("message", {})
        idle: list[Any] = [one for ones in starcite._pools.get()._idle.values() for one, _ in ones]
        sockets.extend(one._socket.raw for one in idle)

    async def fork() -> None:
        await write()
        in_children(lambda: asyncio.run(write()))
        await write()

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda _: asyncio.run(write()), range(8)))
    asyncio.run(fork())
    events = asyncio.run(chat.events())["events"]
    assert (len(events), len({event["producer_id"] for event in events})) == (55, 10)
    assert {socket.fileno() for socket in sockets} == {-1}
    assert len(starcite._pools._values) == 1
