"""What only the async client does: it cancels, and is cancelled."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack

import pytest
from conftest import Network, Server
from gateway import Gateway

from starcite import AsyncRun, AsyncSession, AsyncStarcite, StarciteError
from starcite._background import AsyncRepeated


def with_session(url: str, test: Callable[[AsyncSession], Awaitable[None]]) -> None:
    async def main() -> None:
        async with AsyncStarcite(url) as starcite:
            await asyncio.wait_for(test(await starcite.create()), 60)

    asyncio.run(main())


async def status(chat: AsyncSession) -> str:
    """How the last run ended."""
    page = await chat.events(last=1, types="run.ended")
    return str(page["events"][0]["payload"]["status"])


def test_a_stop_ends_at_once_what_the_block_awaits(shared_server: Server) -> None:
    async def test(chat: AsyncSession) -> None:
        # No renewal is due within the test's time limit.
        async with chat.run(ttl_seconds=3600) as run:
            stopping = asyncio.ensure_future(chat.stop())
            await asyncio.Event().wait()
        assert run.is_stopped
        assert await stopping
        assert await status(chat) == "stopped"
        # The task is as if it had never been cancelled.
        await asyncio.wait_for(asyncio.sleep(0.01), 60)

    with_session(shared_server.url, test)


def test_a_worker_that_was_replaced_is_told_at_once(shared_server: Server) -> None:
    async def test(chat: AsyncSession) -> None:
        with pytest.raises(StarciteError, match="run_ended"):
            async with chat.run("old"), chat.run("new", takeover=True):
                await asyncio.sleep(5)

    with_session(shared_server.url, test)


def test_a_deletion_ends_at_once_what_the_block_awaits(shared_server: Server) -> None:
    async def test(chat: AsyncSession) -> None:
        async def model() -> AsyncIterator[str]:
            await chat.delete()
            await asyncio.Event().wait()
            yield "never"

        # No renewal is due within the test's time limit.
        with pytest.raises(StarciteError, match="session_not_found"):
            async with chat.run(ttl_seconds=3600) as run:
                await run.pipe(model())

    with_session(shared_server.url, test)


def test_a_renewal_notices_a_deletion_without_the_tail(shared_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(AsyncRun, "_watch", lambda _: asyncio.sleep(0))
    # A short TTL would bring the renewal as soon, but the run could lapse on a busy machine.
    monkeypatch.setattr("starcite._async.AsyncRepeated", lambda renew, _: AsyncRepeated(renew, 0.05))

    async def test(chat: AsyncSession) -> None:
        async def wait_in_deleted_chat() -> None:
            async with chat.run(ttl_seconds=3600):
                await chat.delete()
                await asyncio.Event().wait()

        with pytest.raises(StarciteError, match="session_not_found"):
            await wait_in_deleted_chat()

    with_session(shared_server.url, test)


def test_appends_made_together_are_one_request_in_order(shared_server: Server) -> None:
    async def test(chat: AsyncSession) -> None:
        receipts = await asyncio.gather(*(chat.append("n", {"n": n}) for n in range(500)))
        assert [receipt["seq"] for receipt in receipts] == list(range(1, 501))
        assert len({receipt["last_seq"] for receipt in receipts}) <= 2

    with_session(shared_server.url, test)


def test_a_cancelled_append_that_was_not_sent_is_not_stored(gateway: Gateway) -> None:
    is_held, is_released = threading.Event(), threading.Event()

    def hold(*_: object) -> None:
        is_held.set()
        is_released.wait(60)

    async def test(chat: AsyncSession) -> None:
        gateway.before = hold
        first = asyncio.ensure_future(chat.append("n", {"n": 0}))
        assert await asyncio.to_thread(is_held.wait, 60)
        second, third = (asyncio.ensure_future(chat.append("n", {"n": n})) for n in (1, 2))
        await asyncio.sleep(0)  # Both are queued behind the held request then.
        second.cancel()
        await asyncio.wait([second])
        is_released.set()
        assert [(await first)["seq"], (await third)["seq"]] == [1, 2]
        assert [event["payload"]["n"] for event in (await chat.events())["events"]] == [0, 2]

    with_session(gateway.url, test)


def test_a_pipe_does_not_wait_for_tokens_that_are_stored(shared_server: Server) -> None:
    async def test(chat: AsyncSession) -> None:
        has_waited: list[bool] = []
        async with chat.run() as run:

            async def model() -> AsyncIterator[str]:
                for _ in range(100):
                    yield "a"
                # Its receipt follows those of the tokens.
                await run.append("note", {})
                waiting = asyncio.ensure_future(asyncio.sleep(0))
                yield "b"
                has_waited.append(waiting.done())

            assert await run.pipe(model()) == 100 * "a" + "b"
        assert has_waited == [False]

    with_session(shared_server.url, test)


def test_many_runs_append_in_parallel_and_reuse_their_connections(
    network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The client drops a connection after five idle seconds, so each slow round would open 60 more.
    monkeypatch.setattr("starcite._async_connections.IDLE_SECONDS_MAX", 3600)

    async def test() -> None:
        async with AsyncStarcite(network.url) as starcite, AsyncExitStack() as stack:
            runs = [await stack.enter_async_context((await starcite.create()).run()) for _ in range(60)]
            for n in range(8):
                receipts = await asyncio.gather(*(run.append("n", {"n": n}) for run in runs))
                assert {receipt["seq"] for receipt in receipts} == {n + 2}
            # Each run needs one to watch and one to append.
            assert 110 < network.connection_count < 300

    asyncio.run(test())
