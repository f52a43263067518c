"""State that belongs to one process or one event loop. Two owners of a connection would read each other's responses,
and two owners of a producer id would have their events taken for retries."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable
from typing import Generic, NamedTuple, TypeVar

T = TypeVar("T")

#: With more owners, the values of stopped loops are dropped too. Some programs never close their loops.
OWNERS_MAX = 64

_fork_count = 0


class Process(NamedTuple):
    #: A pid can be reused, and a fork from C can bypass the count of forks.
    pid: int
    fork_count: int
    #: Sockets from before gevent's patch would block all greenlets, and a TLS context from then cannot connect.
    has_gevent: bool


class Owner(NamedTuple):
    process: Process
    loop: asyncio.AbstractEventLoop | None


def current_owner() -> Owner:
    """The calling process."""
    return Owner(_current_process(), None)


def async_current_owner() -> Owner:
    """The calling process and its running loop."""
    return Owner(_current_process(), asyncio.get_running_loop())


def _current_process() -> Process:
    # During gevent's import, the module does not have the function yet.
    is_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    return Process(os.getpid(), _fork_count, is_patched is not None and is_patched("socket"))


class Local(Generic[T]):
    """One value for each owner, created at its first use. There is no lock, because a child could inherit it locked."""

    def __init__(self, owner: Callable[[], Owner], create: Callable[[], T]) -> None:
        self._owner, self._create = owner, create
        self._values: dict[Owner, T] = {}

    def get(self) -> T:
        owner = self._owner()
        if (value := self._values.get(owner)) is not None:
            return value
        for other in self._values.copy():
            # A child keeps its parent's values, since their finalizers could act on the parent's sockets.
            if other.process != owner.process or other.loop is None:
                continue
            if other.loop.is_closed() or (len(self._values) >= OWNERS_MAX and not other.loop.is_running()):
                self._values.pop(other, None)
        return self._values.setdefault(owner, self._create())


def _count_fork() -> None:
    global _fork_count
    _fork_count += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)
