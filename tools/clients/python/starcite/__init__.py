"""Client of Starcite: sessions of AI applications as logs of events."""

from . import _preload
from ._async import AsyncRun, AsyncSession, AsyncStarcite
from ._core import VERSION as __version__
from ._core import EventsGone, RunStopped, StarciteError, is_run_event
from ._feed import FeedChange
from ._sync import Run, Session, Starcite
from ._turns import ChatTurn

__all__ = [
    "AsyncRun",
    "AsyncSession",
    "AsyncStarcite",
    "ChatTurn",
    "EventsGone",
    "FeedChange",
    "Run",
    "RunStopped",
    "Session",
    "Starcite",
    "StarciteError",
    "__version__",
    "is_run_event",
]

_preload.import_httpcore()
