"""Cancels, times out and stops calls at seeded points. Afterwards no run is open, no connection is left, and the client
works. `CANCELLATION_SEEDS=500` runs more seeds."""

from __future__ import annotations

import asyncio
import gc
import os
import signal
import stat
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import aclosing, suppress
from random import Random
from typing import Any

import anyio
import httpx
import pytest
import uvicorn
from conftest import Server, free_port
from fastapi import FastAPI
from fastapi.responses import StreamingResponse

from starcite import AsyncRun, AsyncSession, AsyncStarcite

SEEDS = range(int(os.environ.get("CANCELLATION_SEEDS", "4")))
DEADLINE_SECONDS = 60
#: No run lapses during a test, so only the client can end one.
TTL_SECONDS = 3600
CANCELLED = ("failed", "cancelled")

Work = Callable[[], Coroutine[Any, Any, None]]


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy machine can exceed the usual time for the end of a run."""
    monkeypatch.setattr("starcite._async.CANCELLED_END_SECONDS", DEADLINE_SECONDS)


class Case:
    """One piece of work in its own chat. Its interruption is due some turns of the loop after one of its steps."""

    def __init__(self, chat: AsyncSession, random: Random) -> None:
        self.chat, self.random = chat, random
        self._steps_left = random.randrange(6)
        self._has_reached = asyncio.Event()

    def step(self) -> None:
        self._steps_left -= 1
        if self._steps_left < 0:
            self._has_reached.set()

    async def hang(self) -> None:
        self._has_reached.set()
        await asyncio.Event().wait()

    async def turns(self) -> None:
        for _ in range(self.random.randrange(self.random.choice([4, 16, 64]))):
            await asyncio.sleep(0)

    async def due(self) -> None:
        await self._has_reached.wait()
        await self.turns()

    async def words(self) -> AsyncIterator[str]:
        for word in "abcd":
            self.step()
            yield word
            await self.turns()


async def piping(case: Case, run: AsyncRun) -> None:
    await run.pipe(case.words())


async def appending(case: Case, run: AsyncRun) -> None:
    async for word in case.words():
        await run.append("token", {"text": word})


async def in_two_tasks(case: Case, run: AsyncRun) -> None:
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(appending(case, run))
        tasks.create_task(piping(case, run))


async def answer(case: Case) -> None:
    case.step()
    async with case.chat.run(ttl_seconds=TTL_SECONDS) as run:
        await case.random.choice([piping, appending, in_two_tasks])(case, run)
        if case.random.random() < 0.5:
            await case.hang()
        case.step()
    await case.hang()


async def read(case: Case) -> None:
    case.step()
    await case.chat.append("message", {"text": "Hi"}, key="question")
    case.step()
    await asyncio.gather(*(case.chat.turns() for _ in range(3)))
    case.step()
    async with aclosing(case.chat.follow()) as events:
        await anext(events)
        case.step()
    await case.hang()


async def cancel(case: Case, work: Work, times: int = 1) -> None:
    task = asyncio.create_task(work())
    await case.due()
    for _ in range(times):
        task.cancel()
        await case.turns()
    with suppress(asyncio.CancelledError):
        await task


async def cancel_often(case: Case, work: Work) -> None:
    await cancel(case, work, 4)


async def when_due(case: Case, act: Callable[[], object]) -> None:
    await case.due()
    act()


async def time_out(case: Case, work: Work) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(None) as limit:
            expiry = asyncio.create_task(when_due(case, lambda: limit.reschedule(0)))
            await work()
    await expiry


async def wait_for_gather(case: Case, work: Work) -> None:
    task = asyncio.create_task(work())
    both = asyncio.gather(asyncio.Event().wait(), task)
    await case.due()
    with suppress(TimeoutError):
        await asyncio.wait_for(both, 0)
    await asyncio.wait([task])


async def fail_a_sibling(case: Case, work: Work) -> None:
    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(work())
            tasks.create_task(when_due(case, lambda: 1 / 0))
    except* ZeroDivisionError:
        pass


async def cancel_anyio_group(case: Case, work: Work) -> None:
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(work)
        await when_due(case, tasks.cancel_scope.cancel)


INTERRUPTIONS = [cancel, cancel_often, time_out, wait_for_gather, fail_a_sibling, cancel_anyio_group]


def open_sockets() -> int:
    count = 0
    for name in os.listdir("/dev/fd"):
        with suppress(OSError):  # That of the listing itself
            count += stat.S_ISSOCK(os.fstat(int(name)).st_mode)
    return count


async def ends(chat: AsyncSession) -> list[tuple[str, str | None]]:
    """How the chat's runs ended, once none is active."""
    while "run" in await chat.get():  # noqa: ASYNC110
        await asyncio.sleep(0.02)
    events = (await chat.events(types="run.ended"))["events"]
    return [(event["payload"]["status"], event["payload"].get("reason")) for event in events]


def check(url: str, test: Callable[[AsyncStarcite], Coroutine[Any, Any, None]]) -> None:
    """Runs a test with one client, and then looks at what it has left."""

    async def main() -> None:
        gc.collect()
        sockets = open_sockets()
        async with asyncio.timeout(DEADLINE_SECONDS), AsyncStarcite(url) as starcite:
            await test(starcite)

            async with (await starcite.create()).run() as run:
                assert await run.pipe(Case(starcite.session("none"), Random(0)).words()) == "abcd"
            assert not starcite._pools.get()._busy
        async with asyncio.timeout(DEADLINE_SECONDS):
            while len(asyncio.all_tasks()) > 1 or open_sockets() > sockets:
                gc.collect()
                await asyncio.sleep(0.02)

    # No run may depend on the garbage collector for its end.
    gc.disable()
    try:
        asyncio.run(main())
    finally:
        gc.enable()


@pytest.mark.parametrize("seed", SEEDS)
def test_cancelled_calls_leave_nothing_behind(
    shared_server: Server, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    if seed % 4 == 3:
        # Requests through a proxy use httpx. The server accepts their form too.
        monkeypatch.setenv("http_proxy", shared_server.url)
        monkeypatch.setenv("no_proxy", "")

    async def one(starcite: AsyncStarcite, number: int) -> None:
        case = Case(await starcite.create(), Random(f"{seed} {number}"))
        work = answer if number % 4 else read
        await case.random.choice(INTERRUPTIONS)(case, lambda: work(case))
        # The same client can start the chat's next run at once.
        async with case.chat.run():
            pass
        assert (await ends(case.chat))[:-1] in ([], [CANCELLED], [("done", None)]), number

    async def test(starcite: AsyncStarcite) -> None:
        for first in range(0, 40, 4):
            await asyncio.gather(*(one(starcite, number) for number in range(first, first + 4)))

    check(shared_server.url, test)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_stopped_answer_ends_quietly(shared_server: Server, seed: int) -> None:
    async def stop(case: Case) -> None:
        await case.due()
        assert await case.chat.stop()

    async def write_on(case: Case, run: AsyncRun) -> None:
        while True:
            await case.random.choice([piping, appending, in_two_tasks])(case, run)

    async def test(starcite: AsyncStarcite) -> None:
        for number in range(8):
            case = Case(await starcite.create(), Random(f"{seed} {number}"))
            stopping = asyncio.create_task(stop(case))
            async with case.chat.run(ttl_seconds=TTL_SECONDS) as run, asyncio.TaskGroup() as tasks:
                for _ in range(2):
                    tasks.create_task(write_on(case, run))
            await stopping
            assert await ends(case.chat) == [("stopped", None)], number

    check(shared_server.url, test)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_response_of_fastapi_ends_its_run(shared_server: Server, seed: int) -> None:
    app, cases, port = FastAPI(), dict[str, Case](), free_port()
    if seed % 2:
        # Behind a middleware, a response is often cancelled while its generator is suspended.
        app.middleware("http")(lambda request, call_next: call_next(request))

    @app.get("/{id}")
    async def respond(id: str) -> StreamingResponse:
        async def words(case: Case) -> AsyncIterator[str]:
            async with case.chat.run(ttl_seconds=TTL_SECONDS) as run:
                while True:
                    async for word in case.words():
                        await run.append("token", {"text": word})
                        yield word

        return StreamingResponse(words(cases[id]))

    async def load(url: str) -> None:
        # A stop may cut the response.
        with suppress(httpx.TransportError):
            async with httpx.AsyncClient(timeout=None, verify=False) as page:
                await page.get(url)

    async def test(starcite: AsyncStarcite) -> None:
        web = uvicorn.Server(uvicorn.Config(app, "127.0.0.1", port, log_level="critical", lifespan="off"))
        serving = asyncio.create_task(web.serve())
        while not web.started:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        for number in range(8):
            chat = await starcite.create()
            case = cases[chat.id] = Case(chat, Random(f"{seed} {number}"))
            page = asyncio.create_task(load(f"http://127.0.0.1:{port}/{chat.id}"))
            await case.due()
            if number % 2:
                await chat.stop()
            else:
                page.cancel()
            assert await ends(chat) == [("stopped", None) if number % 2 else CANCELLED], number
            await asyncio.wait([page])
        web.should_exit = True
        await serving

    check(shared_server.url, test)


def test_the_client_works_after_a_burst_of_timeouts(server: Server) -> None:
    async def test(starcite: AsyncStarcite) -> None:
        chat, random = await starcite.create(), Random(0)
        for _ in range(2):
            server.send_signal(signal.SIGSTOP)
            calls = [asyncio.create_task(chat.events()) for _ in range(300)]
            await Case(chat, random).turns()
            # The timers of a busy loop fire in groups.
            for first in range(0, len(calls), 25):
                for call in calls[first : first + 50]:
                    call.cancel()
                await asyncio.sleep(0)
            server.send_signal(signal.SIGCONT)
            await asyncio.wait(calls)

    check(server.url, test)
