"""Work beside the caller: a task for the async client, a thread for the other."""

from __future__ import annotations

import asyncio
import queue
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine
from concurrent.futures import Future
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from inspect import isawaitable
from typing import Any

import anyio

from ._local import Local, current_owner

#: How long a thread waits for another brief function.
IDLE_THREAD_SECONDS = 1.0


class Block:
    """The with-statement that a task has entered, to cancel it as `asyncio.timeout` does."""

    def __init__(self, on_orphaned: Callable[[], None]) -> None:
        """A block in an async generator outlives a task that is cancelled while the generator is suspended. Only the
        garbage collector would end that block, so `on_orphaned` is called at once."""
        task = asyncio.current_task()
        assert task is not None, "a coroutine runs in a task"
        self._task = task
        self._count_before = task.cancelling()
        self._is_cancelled = False
        #: Whether it knows already why it should end.
        self.is_told = False
        self._on_orphaned = on_orphaned
        task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: asyncio.Task[object]) -> None:
        if task.cancelled():
            self._on_orphaned()

    def cancel(self) -> None:
        if not self.is_told:
            self.is_told = self._is_cancelled = True
            self._task.cancel()

    def was_ended_by(self, error: BaseException | None) -> bool:
        """Whether the error that ends it is this cancellation, and not another one."""
        self.is_told = True
        self._task.remove_done_callback(self._on_task_done)
        if not self._is_cancelled:
            return False
        count = self._task.uncancel()
        return isinstance(error, asyncio.CancelledError) and count <= self._count_before


async def async_close(stream: object) -> None:
    """Ends a stream that is not read any further."""
    close = getattr(stream, "aclose", None) or getattr(stream, "close", None)
    if close is not None:
        closing = close()
        if isawaitable(closing):
            await closing


def close(stream: object) -> None:
    """The same without asyncio."""
    if hasattr(stream, "close"):
        stream.close()


def async_start(function: Callable[[], Coroutine[Any, Any, None]]) -> asyncio.Task[None]:
    """Runs a function beside the caller."""
    return asyncio.ensure_future(function())


def start(function: Callable[[], None]) -> threading.Thread:
    """The same in a thread, which does not keep the program from ending."""
    thread = threading.Thread(target=function, name="starcite", daemon=True)
    thread.start()
    return thread


#: A task costs too little for a reuse.
async_start_brief = async_start


def start_brief(function: Callable[[], None]) -> _Job:
    """Like `start`, but reuses a thread. A new one costs more than a request."""
    job = _Job(function)
    _workers.get().run(job)
    return job


class _Job:
    def __init__(self, function: Callable[[], None]) -> None:
        # The thread's own context may be that of another caller.
        self._function: Callable[[], None] | None = partial(copy_context().run, function)
        self._running = threading.Lock()
        self._running.acquire()

    def run(self) -> None:
        function, self._function = self._function, None
        assert function is not None, "a job runs once"
        try:
            function()
        finally:
            self._running.release()

    def join(self) -> None:
        with self._running:
            pass


class _Workers:
    """The threads of one process. A job never waits for one, and there is no lock that a finalizer could meet."""

    def __init__(self) -> None:
        #: The inboxes of the idle threads. The latest gets the next job, so that the others can end.
        self._idle: dict[queue.SimpleQueue[_Job], bool] = {}
        self._has_gevent = current_owner().process.has_gevent

    def run(self, job: _Job) -> None:
        # A greenlet is cheap, and it could not serve another native thread.
        if self._has_gevent:
            start(job.run)
            return
        try:
            inbox, _ = self._idle.popitem()
        except KeyError:
            inbox = queue.SimpleQueue()
            start(partial(self._work, inbox))
        inbox.put(job)

    def _work(self, inbox: queue.SimpleQueue[_Job]) -> None:
        while True:
            try:
                job = inbox.get(timeout=IDLE_THREAD_SECONDS)
            except queue.Empty:
                # Otherwise a caller has just taken the inbox.
                if self._idle.pop(inbox, False):
                    return
            else:
                job.run()
                self._idle[inbox] = True


_workers = Local(current_owner, _Workers)


async def async_result(future: Future[Any]) -> Any:
    """Waits for a future that a task of this loop completes. A cancellation reaches the future. `asyncio.wrap_future`
    expects a thread, and so costs system calls and turns of the loop."""
    if not future.done():
        done = asyncio.get_running_loop().create_future()
        future.add_done_callback(lambda _: None if done.done() else done.set_result(None))
        try:
            await done
        except asyncio.CancelledError:
            future.cancel()
            raise
    return future.result()


def result(future: Future[Any]) -> Any:
    """The same without asyncio."""
    return future.result()


async def async_finished(tasks: Collection[asyncio.Task[None]], seconds: float) -> set[asyncio.Task[None]]:
    """Waits for the tasks, and returns those that have finished in time. A cancelled caller can wait too."""
    if not all(task.done() for task in tasks) and seconds > 0:
        # Without the shield, anyio would cancel each further await.
        with anyio.CancelScope(shield=True):
            await asyncio.wait(tasks, timeout=seconds)
    return {task for task in tasks if task.done()}


def finished(threads: Collection[threading.Thread], seconds: float) -> set[threading.Thread]:
    """The same for threads."""
    deadline = time.monotonic() + seconds
    for thread in threads:
        thread.join(max(deadline - time.monotonic(), 0))
    return {thread for thread in threads if not thread.is_alive()}


class AsyncSignal:
    """Wakes the waiter: when it is set, and after `seconds` at the latest."""

    def __init__(self, seconds: float) -> None:
        self._seconds, self._event, self._has_timer = seconds, asyncio.Event(), False
        self.set = self._event.set

    async def wait(self) -> None:
        # A timer serves many waits, because one for each would cost more than the wait.
        if not self._has_timer:
            self._has_timer = True
            asyncio.get_running_loop().call_later(self._seconds, self._time_out)
        await self._event.wait()
        self._event.clear()

    def _time_out(self) -> None:
        self._has_timer = False
        self.set()


class Signal:
    """The same for a thread."""

    def __init__(self, seconds: float) -> None:
        # It is locked while the signal is not set. `threading.Event` would create a lock for each wait.
        self._seconds, self._lock = seconds, threading.Lock()
        self._lock.acquire()

    def set(self) -> None:
        if self._lock.locked():
            with suppress(RuntimeError):  # Another thread has just set it.
                self._lock.release()

    def wait(self) -> None:
        self._lock.acquire(timeout=self._seconds)


class AsyncRepeated:
    """Calls a function every so many seconds."""

    def __init__(self, function: Callable[[], Awaitable[None]], seconds: float) -> None:
        self._function, self._seconds = function, seconds
        self._task = async_start(self._run)

    async def _run(self) -> None:
        # anyio can swallow a cancellation that arrives while it connects.
        while not self._task.cancelling():
            await asyncio.sleep(self._seconds)
            await self._function()

    def close(self) -> None:
        self._task.cancel()


class Repeated:
    """The same in a thread."""

    def __init__(self, function: Callable[[], None], seconds: float) -> None:
        self._function, self._seconds = function, seconds
        self._end = threading.Event()
        start(self._run)

    def _run(self) -> None:
        while not self._end.wait(self._seconds):
            self._function()

    def close(self) -> None:
        self._end.set()
