"""The event store, with the server and the client of the package `mcp`."""

from __future__ import annotations

import asyncio
import threading

import uvicorn
from conftest import Server, free_port
from mcp import Client
from mcp.server.mcpserver import Context, MCPServer

from starcite import AsyncStarcite
from starcite.mcp import StarciteEventStore, keep_events

server = MCPServer("tests")


@server.tool()
async def work(name: str, context: Context) -> str:
    """Loses the client's connection before it has the answer."""
    await context.close_sse_stream()
    await asyncio.sleep(0.02)  # The client is not back by then.
    return f"done for {name}"


def test_clients_that_come_back_get_their_own_answers(shared_server: Server) -> None:
    async def ask(url: str, name: str) -> object:
        # The names of streams, which are the numbers of requests, are the same for both clients.
        async with Client(url, mode="legacy") as client:
            result = await client.call_tool("work", {"name": name})
            return result.structured_content

    async def ask_both(url: str) -> list[object]:
        return list(await asyncio.gather(ask(url, "one"), ask(url, "two")))

    port = free_port()
    app = server.streamable_http_app(retry_interval=300)
    keep_events(server.session_manager, AsyncStarcite(shared_server.url))
    http = uvicorn.Server(uvicorn.Config(app, "127.0.0.1", port, log_level="warning"))
    thread = threading.Thread(target=http.run)
    thread.start()
    try:
        answers = asyncio.run(asyncio.wait_for(ask_both(f"http://127.0.0.1:{port}/mcp"), 20))
    finally:
        http.should_exit = True
        thread.join()
    assert answers == [{"result": "done for one"}, {"result": "done for two"}]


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
