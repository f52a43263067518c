"""Tells a timeout from other cancellations, such as Ctrl+C or a server's shutdown.

asyncio raises the same error for all of them, and has no API for the cause. This module therefore looks for an expired
timeout in the cancelled task and in the tasks that wait for it. It only reads, and what it does not recognize counts as
no timeout: a run then ends late, but another worker can still resume it."""

from __future__ import annotations

import asyncio
import gc
from collections.abc import AsyncGenerator, Coroutine, Iterator
from contextlib import suppress
from types import MethodType
from typing import Any, Callable


async def is_timeout(error: asyncio.CancelledError) -> bool:
    """Whether a timeout has raised this error in the current task."""
    # anyio names the cause. A task's stack is visible only while the task is suspended, so another task looks at it.
    return "deadline exceeded" in str(error) or await asyncio.ensure_future(_has_timed_out(asyncio.current_task()))


async def _has_timed_out(task: object) -> bool:
    tasks = (one for one in _reachable(task, _waiters) if isinstance(one, asyncio.Task))
    return any(_has_expired(call) for one in tasks for call in _reachable(one.get_coro(), _callees))


def _reachable(first: object, following: Callable[[Any], Iterator[object]]) -> Iterator[object]:
    seen, left = set(), [first]
    while left:
        if id(one := left.pop()) not in seen:
            seen.add(id(one))
            yield one
            left.extend(following(one))


def _waiters(future: object) -> Iterator[object]:
    """The futures that this one wakes: through `await`, `wait_for`, `gather` or a task group."""
    for callback, _ in getattr(future, "_callbacks", None) or ():
        receiver = getattr(callback, "__self__", None)
        held = [getattr(receiver, "_parent_task", receiver), *getattr(callback, "args", ())]
        for cell in getattr(callback, "__closure__", None) or ():
            with suppress(ValueError):  # The cell is empty.
                held.append(cell.cell_contents)
        yield from filter(asyncio.isfuture, held)


def _callees(call: object) -> Iterator[object]:
    """What a coroutine awaits. The step of an async generator has no attribute for its generator."""
    held = [getattr(call, "cr_await", None), getattr(call, "ag_await", None), *gc.get_referents(call)]
    return (one for one in held if issubclass(type(one), (Coroutine, AsyncGenerator)))


def _has_expired(call: object) -> bool:
    frame = getattr(call, "cr_frame", None)
    # Before Python 3.12, the timer of `wait_for` resolves a future, which a cancellation would have cancelled.
    if frame and frame.f_globals is vars(asyncio.tasks) and frame.f_code.co_name == "wait_for":
        waiter = frame.f_locals.get("waiter")
        if waiter is not None:
            return bool(waiter.done() and not waiter.cancelled())
    # A with-statement keeps the `__aexit__` of its manager on the stack. `expired()` also holds for a past timeout.
    held: list[Any] = [one.__self__ if type(one) is MethodType else one for one in gc.get_referents(call)]
    return any(type(one) is getattr(asyncio, "Timeout", None) and "expiring" in repr(one) for one in held)
