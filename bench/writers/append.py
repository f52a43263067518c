"""Appends with the Python client. `bench/src/scenario/libraries.rs` has the protocol."""

import asyncio
import json
import sys
import time
from collections.abc import Callable

from starcite import AsyncSession, AsyncStarcite, Session, Starcite

URL, APPENDS = sys.argv[1], int(sys.argv[2])


def append(chat: Session) -> None:
    for n in range(APPENDS):
        chat.append("message", {"text": "Hello", "n": n})


async def append_async(chat: AsyncSession) -> None:
    for n in range(APPENDS):
        await chat.append("message", {"text": "Hello", "n": n})


def measure(work: Callable[[], None]) -> None:
    work()
    cpu, start = time.process_time(), time.monotonic()
    work()
    times = [time.process_time() - cpu, time.monotonic() - start]
    json.dump([1e6 * seconds / APPENDS for seconds in times], sys.stdout)


if "--async" in sys.argv:
    with asyncio.Runner() as runner:
        async_chat = runner.run(AsyncStarcite(URL).create())
        measure(lambda: runner.run(append_async(async_chat)))
else:
    sync_chat = Starcite(URL).create()
    measure(lambda: append(sync_chat))
