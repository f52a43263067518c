"""How a cancelled run ends: as `failed` after a timeout, and as `lost` when its process ends."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Coroutine
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any, Callable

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
    monkeypatch.setattr("starcite._async.TIMEOUT_END_SECONDS", 60)


def hold_clock() -> asyncio.Event:
    """Stops the loop's clock until the returned event is set."""
    loop, started = asyncio.get_running_loop(), asyncio.Event()
    time, held = loop.time, loop.time()
    vars(loop)["time"] = lambda: time() if started.is_set() else held
    return started


async def hang(chat: AsyncSession, started: asyncio.Event) -> None:
    async with chat.run(ttl_seconds=3600) as run:
        await run.append("token", {"text": "Well"})
        started.set()
        await asyncio.Event().wait()


async def statuses(chat: AsyncSession) -> list[str]:
    return [event["payload"]["status"] for event in (await chat.events(types="run.ended"))["events"]]


async def wait_for(work: Work) -> None:
    await asyncio.wait_for(work, SECONDS)


async def nested(work: Work) -> None:
    await asyncio.wait_for(asyncio.gather(asyncio.wait_for(work, 3600)), SECONDS)


async def in_generator(work: Work) -> None:
    async def parts() -> AsyncIterator[None]:
        await asyncio.wait_for(work, SECONDS)
        yield None

    await parts().__anext__()


async def fail_after(work: Work) -> None:
    with anyio.fail_after(SECONDS):
        await work


async def in_anyio_group(work: Work, is_host_busy: bool = False) -> None:
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(lambda: work)
        if is_host_busy:
            await asyncio.Event().wait()


async def wait_for_anyio_group(work: Work) -> None:
    await wait_for(in_anyio_group(work))


async def deadline_around_anyio_group(work: Work) -> None:
    await fail_after(in_anyio_group(work))


async def deadline_of_anyio_group(work: Work) -> None:
    async with anyio.create_task_group() as tasks:
        tasks.cancel_scope.deadline = anyio.current_time() + SECONDS
        tasks.start_soon(lambda: work)
    raise TimeoutError


LIMITS = [wait_for, nested, in_generator, fail_after]
LIMITS += [wait_for_anyio_group, deadline_around_anyio_group, deadline_of_anyio_group]

if sys.version_info >= (3, 11):

    async def timeout(work: Work) -> None:
        async with asyncio.timeout(SECONDS):
            await work

    async def task_group(work: Work) -> None:
        async with asyncio.timeout(SECONDS), asyncio.TaskGroup() as tasks:
            tasks.create_task(work)

    async def wrapped(work: Work) -> None:
        @asynccontextmanager
        async def limit() -> AsyncIterator[None]:
            async with AsyncExitStack() as stack:
                await stack.enter_async_context(asyncio.timeout(SECONDS))
                yield

        async with limit():
            await work

    async def deadline_around_group(work: Work) -> None:
        with anyio.fail_after(SECONDS):
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(work)

    async def timeout_around_anyio_groups(work: Work) -> None:
        await timeout(in_anyio_group(in_anyio_group(work), is_host_busy=True))

    LIMITS += [timeout, task_group, wrapped, deadline_around_group, timeout_around_anyio_groups]


@pytest.mark.parametrize("limit", LIMITS)
def test_a_timeout_frees_the_chat_at_once(shared_server: Server, limit: Callable[[Work], Awaitable[None]]) -> None:
    async def test() -> None:
        chat = await AsyncStarcite(shared_server.url).create()
        with pytest.raises((TimeoutError, asyncio.TimeoutError)):
            await limit(hang(chat, hold_clock()))
        assert await statuses(chat) == ["failed"]
        async with chat.run():
            pass

    asyncio.run(test())


@pytest.mark.parametrize("limit", [one for one in LIMITS if one.__name__ != "timeout_around_anyio_groups"])
def test_a_timeout_ends_a_run_that_gather_has_left(
    shared_server: Server, limit: Callable[[Work], Awaitable[None]]
) -> None:
    async def test() -> None:
        chat = await AsyncStarcite(shared_server.url).create()
        tasks, started = [], hold_clock()

        async def both() -> None:
            tasks.append(asyncio.ensure_future(hang(chat, started)))
            await asyncio.gather(asyncio.sleep(3600), *tasks)

        with pytest.raises((TimeoutError, asyncio.TimeoutError)):
            await limit(both())
        await asyncio.wait(tasks)
        assert await statuses(chat) == ["failed"]

    asyncio.run(test())


@pytest.mark.parametrize("is_shielded", [False, True])
def test_a_cancelled_gather_leaves_its_run_to_be_lost(shared_server: Server, is_shielded: bool) -> None:
    async def test() -> None:
        chat, started = await AsyncStarcite(shared_server.url).create(), hold_clock()
        task = asyncio.ensure_future(hang(chat, started))
        both = asyncio.gather(asyncio.sleep(3600), task)
        if is_shielded:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(asyncio.shield(both), SECONDS)
        waiting = asyncio.ensure_future(asyncio.wait_for(both, 3600))
        await started.wait()
        both.cancel()
        await asyncio.wait([task, waiting])
        assert await statuses(chat) == []

    asyncio.run(test())


def test_a_past_timeout_inside_a_group_leaves_its_run_to_be_lost(shared_server: Server) -> None:
    async def test() -> None:
        chat, started = await AsyncStarcite(shared_server.url).create(), hold_clock()

        async def gather() -> None:
            await asyncio.gather(hang(chat, started))

        async with anyio.create_task_group() as tasks:
            tasks.start_soon(gather)
            with anyio.move_on_after(SECONDS):
                await asyncio.Event().wait()
            tasks.cancel_scope.cancel()
        assert await statuses(chat) == []

    asyncio.run(test())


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
    monkeypatch.setattr("starcite._async.TIMEOUT_END_SECONDS", 0.1)

    async def test() -> None:
        chat, started = await AsyncStarcite(network.url, retry_seconds=3600).create(), asyncio.Event()
        task = asyncio.ensure_future(hang(chat, started))
        await started.wait()
        network.is_silent = True
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(task, 0.01)
        network.is_silent = False

    asyncio.run(test())


def test_another_cancellation_leaves_the_run_until_its_client_retries(shared_server: Server) -> None:
    async def test() -> None:
        chat, started = await AsyncStarcite(shared_server.url).create(), asyncio.Event()
        task = asyncio.ensure_future(asyncio.wait_for(hang(chat, started), 3600))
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
from starcite import AsyncStarcite

async def work(chat):
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(hang, chat)

async def hang(chat):
    async with chat.run(ttl_seconds=3600):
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
def test_a_process_that_ends_leaves_its_run_to_be_lost(shared_server: Server, how: signal.Signals) -> None:
    with Starcite(shared_server.url) as starcite:
        chat = starcite.create()
        command = [sys.executable, "-c", WORKER, shared_server.url, chat.id]
        with subprocess.Popen(command, stdout=subprocess.PIPE, cwd=Path(__file__).parent.parent) as worker:
            assert worker.stdout
            assert worker.stdout.readline()
            worker.send_signal(how)
        assert "run" in chat.get()
