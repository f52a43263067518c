"""Tells a timeout from other cancellations, such as Ctrl+C or a server's shutdown.

asyncio raises the same error for all of them, and has no API for the cause. This module therefore looks for an expired
timeout in the cancelled task and in the tasks that wait for it. It only reads, and what it does not recognize counts as
no timeout: a run then ends late, but another worker can still resume it."""

from __future__ import annotations

import asyncio
import gc
from collections.abc import AsyncGenerator, Coroutine, Generator, Iterator
from contextlib import suppress
from functools import partial
from types import CoroutineType, FrameType, MethodType
from typing import Any, Callable

import anyio
from anyio.abc import TaskGroup

#: A timer can fire one tick early, and the clock of Windows has the longest ticks.
CLOCK_TICK_SECONDS = 0.016


class Timeouts:
    """The timeouts around the current task. They are visible only while the task is suspended."""

    def __init__(self) -> None:
        self._around_gather: list[tuple[Any, Callable[[], bool]]] = []
        asyncio.get_running_loop().call_soon(self._note_gathers, asyncio.current_task())

    async def have_raised(self, error: asyncio.CancelledError) -> bool:
        # anyio names the cause in its newer versions.
        if "deadline exceeded" in str(error):
            return True
        if any(gather._cancel_requested and has_expired() for gather, has_expired in self._around_gather):
            return True
        return await asyncio.ensure_future(_has_timed_out(asyncio.current_task()))

    def _note_gathers(self, task: object) -> None:
        """`gather` returns with its first cancelled child, so the other children no longer find the timeout."""
        for gather in filter(_is_gather, _reachable(task, _cancellers)):
            self._around_gather += [(gather, has_expired) for has_expired in _timeouts(gather, _cancellers)]


async def _has_timed_out(task: object) -> bool:
    return any(has_expired() for has_expired in _timeouts(task, _waiters))


def _reachable(first: object, following: Callable[[Any], Iterator[object]]) -> Iterator[object]:
    seen, left = set(), [first]
    while left:
        if id(one := left.pop()) not in seen:
            seen.add(id(one))
            yield one
            left.extend(following(one))


def _waiters(future: object, only_cancellers: bool = False) -> Iterator[object]:
    """The futures that this one wakes: through `await`, `wait_for`, `gather` or a task group."""
    for callback, _ in getattr(future, "_callbacks", None) or ():
        bound = [getattr(callback, "__self__", None), *getattr(callback, "args", ())]
        enclosed = []
        for cell in getattr(callback, "__closure__", None) or ():
            with suppress(ValueError):  # The cell is empty.
                enclosed.append(cell.cell_contents)
        yield from filter(asyncio.isfuture, bound)
        yield from filter(_is_gather if only_cancellers else asyncio.isfuture, enclosed)
        for one in (*bound, *enclosed):
            # Until a host waits at the end of its group, its timeouts may be inside the group and cancel no child.
            if (host := _host(one)) and (not only_cancellers or getattr(one, "_on_completed_fut", None)):
                yield host


def _cancellers(future: object) -> Iterator[object]:
    """The waiters that pass their cancellation on, which `shield` and `wait` do not."""
    return _waiters(future, only_cancellers=True)


def _host(group: Any) -> object:
    """The task that has entered a task group of anyio or asyncio. `None` for any other value."""
    if issubclass(type(group), TaskGroup):
        return getattr(group.cancel_scope, "_host_task", None)
    if issubclass(type(group), getattr(asyncio, "TaskGroup", ())):
        return getattr(group, "_parent_task", None)
    return None


def _is_gather(future: object) -> bool:
    return asyncio.isfuture(future) and hasattr(future, "_cancel_requested")


def _held(call: object) -> Iterator[object]:
    """What a coroutine awaits, and the managers that it has entered: a with-statement keeps their exit methods."""
    if type(call) is MethodType:
        yield call.__self__
    elif type(call).__module__ == "contextlib":
        yield getattr(call, "gen", None)
        yield from (callback for _, callback in getattr(call, "_exit_callbacks", ()))
    elif issubclass(type(call), (Coroutine, AsyncGenerator, Generator)):
        # The step of an async generator has no attribute for its generator.
        held = [getattr(call, "cr_await", None), getattr(call, "ag_await", None), *gc.get_referents(call)]
        yield from (one for one in held if issubclass(type(one), (Coroutine, AsyncGenerator, MethodType, FrameType)))
        # A group of anyio has its own deadline, which still applies during its exit method.
        if type(call) is CoroutineType and call.cr_frame and call.__qualname__ == "TaskGroup.__aexit__":
            yield call.cr_frame.f_locals.get("self")
    elif type(call) is FrameType:
        # Before Python 3.11, the stack is in the frame.
        yield from (one for one in gc.get_referents(call) if type(one) is MethodType)


def _timeouts(future: object, waiters: Callable[[object], Iterator[object]]) -> Iterator[Callable[[], bool]]:
    """For each active timeout of the future or its waiters, a function that tells whether it has expired."""
    tasks = (one for one in _reachable(future, waiters) if isinstance(one, asyncio.Task))
    held: list[Any] = [one for task in tasks for one in _reachable(task.get_coro(), _held)]
    held += [one.cancel_scope for one in held if issubclass(type(one), TaskGroup)]
    for one in held:
        if type(one) is getattr(asyncio, "Timeout", None):
            # `expired()` also holds for a past timeout.
            if "expired" not in repr(one):
                yield one.expired
        elif issubclass(type(one), anyio.CancelScope):
            if getattr(one, "_active", False):
                yield partial(_has_scope_expired, one)
        elif type(one) is CoroutineType and one.cr_frame and one.cr_frame.f_globals is vars(asyncio.tasks):
            names = one.cr_frame.f_locals
            if one.cr_code.co_name == "wait_for" and "timeout_handle" in names:
                # In uvloop, a handle that is due at once has no `when`.
                yield partial(_has_wait_expired, names["waiter"], getattr(names["timeout_handle"], "when", float)())


def _has_scope_expired(scope: anyio.CancelScope) -> bool:
    return scope.cancel_called and _is_past(scope.deadline)


def _has_wait_expired(waiter: asyncio.Future[None], deadline: float) -> bool:
    """Before Python 3.12, the timer of `wait_for` resolves a future, which a cancellation would have cancelled."""
    return waiter.done() and not waiter.cancelled() and _is_past(deadline)


def _is_past(deadline: float) -> bool:
    return deadline <= asyncio.get_running_loop().time() + CLOCK_TICK_SECONDS
