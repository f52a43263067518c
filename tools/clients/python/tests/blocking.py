"""The async client behind the functions of the other one, so that one test is about both."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine, Iterator
from concurrent.futures import Future
from inspect import isasyncgen, iscoroutine
from typing import Any, cast

from starcite import AsyncRun, AsyncSession, AsyncStarcite, Starcite


class Loop:
    """An event loop in a thread."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def start(self, coroutine: Coroutine[Any, Any, Any]) -> Future[Any]:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop)

    def run(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        return self.start(coroutine).result()

    def stop(self) -> None:
        self.run(self._loop.shutdown_asyncgens())
        self._loop.call_soon_threadsafe(self._loop.stop)


class _Blocking:
    def __init__(self, target: Any, loop: Loop) -> None:
        self._target, self._loop = target, loop

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._target, name)
        if not callable(value):
            return value
        return lambda *args, **fields: self._result(value(*map(_stream, args), **fields))

    def __enter__(self) -> Any:
        return self._result(self._target.__aenter__())

    def __exit__(self, *error: object) -> Any:
        return self._result(self._target.__aexit__(*error))

    def _result(self, value: Any) -> Any:
        if iscoroutine(value):
            value = self._loop.run(value)
        if isasyncgen(value):
            return self._items(value)
        return _Blocking(value, self._loop) if isinstance(value, (AsyncStarcite, AsyncSession, AsyncRun)) else value

    def _items(self, items: AsyncGenerator[Any, Any]) -> Iterator[Any]:
        try:
            while (item := self._loop.run(_next(items))) is not _END:
                yield item
        finally:
            # Not waited for: the loop's own thread may be the one that collects this generator.
            self._loop.start(items.aclose())


_END = object()


async def _next(items: AsyncIterator[object]) -> object:
    try:
        return await anext(items)
    except StopAsyncIteration:
        return _END


def _stream(value: object) -> object:
    return _parts(value) if isinstance(value, Iterator) else value


async def _parts(parts: Iterator[object]) -> AsyncIterator[object]:
    while (part := await asyncio.to_thread(next, parts, _END)) is not _END:
        yield part


def blocking(client: AsyncStarcite, loop: Loop) -> Starcite:
    return cast(Starcite, _Blocking(client, loop))
