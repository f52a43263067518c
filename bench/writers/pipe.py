"""Writes live answers with the Python client. `bench/src/live/library.rs` has the protocol."""

from __future__ import annotations

import asyncio
import json
import os
import sys
import time
from array import array
from collections.abc import AsyncIterator
from typing import Any, TypedDict

from starcite import AsyncStarcite


class Plan(TypedDict):
    urls: list[str]
    sessions: list[str]
    words: list[str]
    #: Tokens a second of all answers.
    rate: int
    #: Of all answers.
    tokens: int
    warmup_millis: int


def report(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


class Answers:
    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        streams = False if "STARCITE_BENCH_BATCHES" in os.environ else None
        urls = plan["urls"]
        lists = [urls[first:] + urls[:first] for first in range(len(urls))]
        self._clients = [AsyncStarcite(nodes, stream_uploads=streams) for nodes in lists]
        self._origin = asyncio.ensure_future(asyncio.to_thread(sys.stdin.readline))
        self._starting = asyncio.Lock()
        self._lags = array("d")
        self._unstarted = self._unfinished = len(plan["sessions"])

    async def write(self, answer: int) -> None:
        client = self._clients[answer % len(self._clients)]
        # Runs start one at a time, so that the start is no load of its own.
        await self._starting.acquire()
        async with client.session(self._plan["sessions"][answer]).run() as run:
            self._starting.release()
            self._unstarted -= 1
            if self._unstarted == 0:
                report("ready")
            await run.pipe(self._model(answer))
            # The run stays active, because its end would make the reader reconnect.
            await asyncio.Event().wait()

    async def wait_for_end(self) -> None:
        await self._origin
        await asyncio.to_thread(sys.stdin.read)

    async def _model(self, answer: int) -> AsyncIterator[dict[str, object]]:
        """Yields each token of an answer when it is due."""
        plan = self._plan
        yield self._token(0)
        start = float(await self._origin)
        numbers = range(answer, plan["tokens"], len(plan["sessions"]))
        for n, number in enumerate(numbers, 1):
            due = number * 1000 // plan["rate"]
            lag = 1000 * time.monotonic() - start - due
            if lag < 0:
                await asyncio.sleep(-lag / 1000)
                lag = 1000 * time.monotonic() - start - due
            if plan["warmup_millis"] <= due:
                self._lags.append(lag)
            if n == len(numbers):
                self._finish()
            yield self._token(n)
        if not numbers:
            self._finish()

    def _token(self, n: int) -> dict[str, object]:
        words = self._plan["words"]
        return {"type": "text-delta", "id": "t0", "delta": words[n % len(words)], "n": n}

    def _finish(self) -> None:
        self._unfinished -= 1
        if self._unfinished == 0:
            lags = sorted(self._lags) or [0.0]
            report(f"lag {1000 * lags[len(lags) * 99 // 100]}")


async def main(plan: Plan) -> None:
    answers = Answers(plan)
    writing: asyncio.Future[Any] = asyncio.gather(*map(answers.write, range(len(plan["sessions"]))))
    ending = asyncio.ensure_future(answers.wait_for_end())
    await asyncio.wait([writing, ending], return_when=asyncio.FIRST_COMPLETED)
    if writing.done():
        report(f"failed: {writing.exception()!r}")
    # A normal exit would wait for the thread that reads the input.
    os._exit(int(writing.done()))


asyncio.run(main(json.loads(sys.stdin.readline())))
