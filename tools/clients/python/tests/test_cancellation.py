"""How a cancelled run ends: as `failed`, or as `lost` if it is resumable."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any

import anyio
import pytest
from conftest import Network, Server
from gateway import Gateway

from starcite import AsyncSession, AsyncStarcite, Starcite

Work = Coroutine[Any, Any, None]
#: `hold_clock` keeps these timeouts from expiring before the run has started.
SECONDS = 0.01


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy machine can exceed the usual time for the end of a run."""
    monkeypatch.setattr("starcite._async.CANCELLED_END_SECONDS", 60)


def hold_clock() -> asyncio.Event:
    """Stops the loop's clock until the returned event is set."""
    loop, started = asyncio.get_running_loop(), asyncio.Event()
    time, held = loop.time, loop.time()
    vars(loop)["time"] = lambda: time() if started.is_set() else held
    return started


async def hang(chat: AsyncSession, started: asyncio.Event, resumable: bool = False) -> None:
    async with chat.run(ttl_seconds=3600, resumable=resumable) as run:
        await run.append("token", {"text": "Well"})
        started.set()
        await asyncio.Event().wait()


async def statuses(chat: AsyncSession) -> list[str]:
    return [event["payload"]["status"] for event in (await chat.events(types="run.ended"))["events"]]


async def wait_for(work: Work) -> None:
    await asyncio.wait_for(work, SECONDS)


async def fail_after(work: Work) -> None:
    with anyio.fail_after(SECONDS):
        await work


async def task_group(work: Work) -> None:
    async with asyncio.timeout(SECONDS), asyncio.TaskGroup() as tasks:
        tasks.create_task(work)


async def anyio_group(work: Work) -> None:
    with anyio.fail_after(SECONDS):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(lambda: work)


@pytest.mark.parametrize("limit", [wait_for, fail_after, task_group, anyio_group])
def test_a_timeout_frees_the_chat_at_once(shared_server: Server, limit: Callable[[Work], Awaitable[None]]) -> None:
    async def test() -> None:
        chat = await AsyncStarcite(shared_server.url).create()
        with pytest.raises(TimeoutError):
            await limit(hang(chat, hold_clock()))
        assert await statuses(chat) == ["failed"]
        async with chat.run():
            pass

    asyncio.run(test())


def test_closing_the_client_waits_for_a_run_that_gather_has_left(shared_server: Server) -> None:
    async def test() -> str:
        async with AsyncStarcite(shared_server.url) as starcite:
            chat = await starcite.create()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(asyncio.gather(asyncio.sleep(3600), hang(chat, hold_clock())), SECONDS)
        return chat.id

    id = asyncio.run(test())
    assert asyncio.run(statuses(AsyncStarcite(shared_server.url).session(id))) == ["failed"]


@pytest.mark.parametrize(("request_end", "status"), [("/runs", "failed"), ("/append", "failed"), ("/end", "done")])
def test_a_timeout_during_a_request_frees_the_chat(gateway: Gateway, request_end: str, status: str) -> None:
    async def test() -> None:
        chat, loop = await AsyncStarcite(gateway.url).create(), asyncio.get_running_loop()
        scope, has_expired = anyio.CancelScope(), threading.Event()

        def expire() -> None:
            scope.deadline = loop.time()
            has_expired.set()

        def hold(path: str, _: int) -> bool:
            if path.endswith(request_end):
                loop.call_soon_threadsafe(expire)
                has_expired.wait()
            return True

        gateway.after = hold
        with scope:
            async with chat.run() as run:
                await run.append("token", {})
        assert scope.cancelled_caught
        assert await statuses(chat) == [status]

    asyncio.run(test())


def test_a_silent_server_does_not_hold_up_a_timeout(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("starcite._async.CANCELLED_END_SECONDS", 0.1)

    async def test() -> None:
        chat, started = await AsyncStarcite(network.url, retry_seconds=3600).create(), asyncio.Event()
        task = asyncio.ensure_future(hang(chat, started))
        await started.wait()
        network.is_silent = True
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(task, 0.01)
        network.is_silent = False

    asyncio.run(test())


def test_a_run_in_a_suspended_generator_ends_with_its_reader(shared_server: Server) -> None:
    async def words(chat: AsyncSession) -> AsyncGenerator[str, None]:
        async with chat.run(ttl_seconds=3600):
            yield "Well"

    async def test() -> None:
        async with AsyncStarcite(shared_server.url) as starcite:
            chat, started = await starcite.create(), asyncio.Event()
            generator = words(chat)

            async def read() -> None:
                await anext(generator)
                started.set()
                await asyncio.Event().wait()

            task = asyncio.create_task(read())
            await started.wait()
            task.cancel()
            await asyncio.wait([task])
            async with chat.run():
                await generator.aclose()
            assert await statuses(chat) == ["failed", "done"]

    asyncio.run(test())


def test_a_resumable_run_is_left_until_its_client_retries(shared_server: Server) -> None:
    async def test() -> None:
        chat, started = await AsyncStarcite(shared_server.url).create(), asyncio.Event()
        task = asyncio.ensure_future(hang(chat, started, resumable=True))
        await started.wait()
        task.cancel()
        await asyncio.wait([task])
        assert await statuses(chat) == []
        async with chat.run():
            pass
        assert await statuses(chat) == ["lost", "done"]

    asyncio.run(test())


WORKER = """
import anyio, asyncio, signal, sys
from starcite import AsyncStarcite, _async

_async.CANCELLED_END_SECONDS = 60

async def work(chat):
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(hang, chat)

async def hang(chat):
    async with chat.run(ttl_seconds=3600, resumable=sys.argv[3] == "True"):
        print(flush=True)
        await asyncio.sleep(3600)

async def main():
    loop, left = asyncio.get_running_loop(), asyncio.Event()
    loop.add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    loop.add_signal_handler(signal.SIGUSR1, left.set)
    task = asyncio.ensure_future(asyncio.wait_for(work(AsyncStarcite(sys.argv[1]).session(sys.argv[2])), 3600))
    try:
        await left.wait()
    except asyncio.CancelledError:
        task.cancel()
        await asyncio.wait([task])

signal.signal(signal.SIGINT, signal.default_int_handler)
asyncio.run(main())
"""


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGTERM, signal.SIGUSR1], ids=["ctrl-c", "handler", "return"])
@pytest.mark.parametrize("resumable", [False, True])
def test_a_process_that_ends_leaves_only_a_resumable_run(
    shared_server: Server, how: signal.Signals, resumable: bool
) -> None:
    with Starcite(shared_server.url) as starcite:
        chat = starcite.create()
        command = [sys.executable, "-c", WORKER, shared_server.url, chat.id, str(resumable)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, cwd=Path(__file__).parent.parent) as worker:
            assert worker.stdout
            assert worker.stdout.readline()
            worker.send_signal(how)
        assert ("run" in chat.get()) == resumable


@pytest.mark.parametrize("resumable", [False, True])
def test_ctrl_c_without_asyncio_leaves_only_a_resumable_run(
    shared_server: Server, monkeypatch: pytest.MonkeyPatch, resumable: bool
) -> None:
    monkeypatch.setattr("starcite._sync.CANCELLED_END_SECONDS", 60)
    with Starcite(shared_server.url) as starcite:
        chat = starcite.create()
        with pytest.raises(KeyboardInterrupt), chat.run(ttl_seconds=3600, resumable=resumable):
            raise KeyboardInterrupt
        reasons = [event["payload"].get("reason") for event in chat.events(types="run.ended")["events"]]
        assert reasons == ([] if resumable else ["cancelled"])
