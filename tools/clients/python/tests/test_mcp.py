"""The event store, with the server and the client of the package `mcp`."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from typing import Any

import pytest
import uvicorn
from conftest import Server, free_port
from mcp import Client
from mcp.server.mcpserver import Context, MCPServer
from test_upload import wait_for

from starcite import AsyncStarcite, Starcite
from starcite.mcp import StarciteEventStore, keep_events

server = MCPServer("tests")


@server.tool()
async def work(name: str, context: Context) -> str:
    """Loses the client's connection before it has the answer."""
    await context.close_sse_stream()
    await asyncio.sleep(0.02)  # The client is not back by then.
    return f"done for {name}"


@pytest.fixture
def url(shared_server: Server) -> Iterator[str]:
    """The URL of an MCP server that keeps its events."""
    port = free_port()
    app = server.streamable_http_app(retry_interval=300)
    keep_events(server.session_manager, AsyncStarcite(shared_server.url))
    http = uvicorn.Server(uvicorn.Config(app, "127.0.0.1", port, log_level="warning"))
    thread = threading.Thread(target=http.run)
    thread.start()
    wait_for(lambda: http.started)
    yield f"http://127.0.0.1:{port}/mcp"
    http.should_exit = True
    thread.join()


def test_clients_that_come_back_get_their_own_answers(url: str) -> None:
    async def ask(url: str, name: str) -> object:
        # The names of streams, which are the numbers of requests, are the same for both clients.
        async with Client(url, mode="legacy") as client:
            result = await client.call_tool("work", {"name": name})
            return result.structured_content

    async def ask_both(url: str) -> list[object]:
        return list(await asyncio.gather(ask(url, "one"), ask(url, "two")))

    answers = asyncio.run(asyncio.wait_for(ask_both(url), 300))
    assert answers == [{"result": "done for one"}, {"result": "done for two"}]


def test_a_result_that_is_stored_while_its_client_returns_arrives(shared_server: Server) -> None:
    tools, port = MCPServer("tests"), free_port()

    async def test() -> None:
        is_back = asyncio.Event()

        @tools.tool()
        async def end_after(turns: int, context: Context) -> int:
            is_back.clear()
            await context.close_sse_stream()
            await is_back.wait()
            for _ in range(turns):
                await asyncio.sleep(0)
            return turns

        inner = tools.streamable_http_app(retry_interval=10)
        keep_events(tools.session_manager, AsyncStarcite(shared_server.url))

        async def app(scope: Any, receive: Any, send: Any) -> None:
            if b"last-event-id" in dict(scope.get("headers", [])):
                is_back.set()
            await inner(scope, receive, send)

        web = uvicorn.Server(uvicorn.Config(app, "127.0.0.1", port, log_level="critical"))
        serving = asyncio.create_task(web.serve())
        await asyncio.to_thread(wait_for, lambda: web.started)
        for turns in (0, 1, 4, 16, 32, 64, 128, 256):
            async with Client(f"http://127.0.0.1:{port}/mcp", mode="legacy") as client:
                assert (await client.call_tool("end_after", {"turns": turns})).structured_content == {"result": turns}
        web.should_exit = web.force_exit = True
        await serving

    asyncio.run(asyncio.wait_for(test(), 300))


def test_the_default_revision_is_served_without_the_store(url: str, shared_server: Server) -> None:
    """The docs name the revisions that resume, so they must change when this does."""

    async def ask() -> tuple[str, object]:
        async with Client(url) as client:
            result = await client.call_tool("work", {"name": "one"})
            return client.protocol_version, result.structured_content

    with Starcite(shared_server.url) as starcite:
        before = {session["id"] for session in starcite.list()}
        assert asyncio.run(ask()) == ("2026-07-28", {"result": "done for one"})
        assert {session["id"] for session in starcite.list()} <= before


def test_an_unknown_event_is_not_replayed(shared_server: Server) -> None:
    async def replay(*events: str) -> list[str | None]:
        async def send(message: object) -> None:
            raise AssertionError(f"nothing follows, but {message} came")

        async with AsyncStarcite(shared_server.url) as starcite:
            store = StarciteEventStore(starcite)
            first = await store.store_event("a,b:*", None)
            return [await store.replay_events_after(event, send) for event in (first, *events)]

    assert asyncio.run(replay("", "x:1", "mcp.a:x")) == ["a,b:*", None, None, None]


def test_an_event_of_an_expired_session_is_not_replayed(shared_server: Server) -> None:
    async def replay() -> str | None:
        async def send(message: object) -> None:
            raise AssertionError(f"nothing follows, but {message} came")

        async with AsyncStarcite(shared_server.url) as starcite:
            store = StarciteEventStore(starcite)
            old = await store.store_event("a", None)
            await store._session.delete()
            assert await store.replay_events_after(await store.store_event("a", None), send) == "a"
            return await store.replay_events_after(old, send)

    assert asyncio.run(replay()) is None
