"""Gives a store's TTL to sessions that were created with another TTL, or with none.

A session's record shows when it expires, but not whether that time is fixed. Only a TTL moves with an append, so the
store compares the records before and after its own append.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from . import types as t
from ._async import AsyncSession
from ._core import StarciteError
from ._stores import GONE, parse_time
from ._sync import Session


class Ttl:
    """A store's TTL. Without `seconds`, each session keeps its expiry."""

    def __init__(self, seconds: int | None) -> None:
        self.seconds = seconds
        self._has_warned = False

    @contextmanager
    def applying(self, session: Session) -> Iterator[None]:
        """Surrounds appends to the session."""
        before = None
        if self.seconds is not None:
            with self._tolerating(is_stored=False):
                before = session.get()
        yield
        if before and self._differs(before):
            with self._tolerating(is_stored=True):
                if self._replaces(before, after := session.get()):
                    session.update(ttl_seconds=self.seconds, expected_version=after["version"])

    @asynccontextmanager
    async def async_applying(self, session: AsyncSession) -> AsyncIterator[None]:
        """The same with asyncio."""
        before = None
        if self.seconds is not None:
            with self._tolerating(is_stored=False):
                before = await session.get()
        yield
        if before and self._differs(before):
            with self._tolerating(is_stored=True):
                if self._replaces(before, after := await session.get()):
                    await session.update(ttl_seconds=self.seconds, expected_version=after["version"])

    def _differs(self, record: t.Session) -> bool:
        if "expires_at" not in record:
            return True
        start = parse_time(record.get("last_event_at", record["created_at"]))
        return (parse_time(record["expires_at"]) - start).total_seconds() != self.seconds

    def _replaces(self, before: t.Session, after: t.Session) -> bool:
        if "expires_at" not in after:
            return True
        has_same_rule = (before["created_at"], before["version"]) == (after["created_at"], after["version"])
        return has_same_rule and before.get("expires_at") != after["expires_at"] and self._differs(after)

    @contextmanager
    def _tolerating(self, is_stored: bool) -> Iterator[None]:
        """A failure leaves the expiry unchanged, and the next write retries."""
        try:
            yield
        except StarciteError as error:
            # The append would wait for an unavailable server for a second period of retries.
            if not is_stored and (error.status is None or error.status >= 500):
                raise
            if error.code not in (*GONE, "expected_version_conflict") and not self._has_warned:
                self._has_warned = True
                logging.getLogger("starcite").warning("cannot apply ttl_seconds=%s: %s", self.seconds, error)
