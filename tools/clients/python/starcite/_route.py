"""Remembers whether streamed uploads reach a server as they are written. Nothing here does IO."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from time import monotonic
from typing import Any

from ._core import PROXY_TIMEOUTS, StarciteError

#: The pause between the two blank lines of a probe.
PROBE_PAUSE_SECONDS = 0.2
#: The least time between two probes.
PROBE_INTERVAL_SECONDS = 3.0
#: How long a result is valid.
RESULT_SECONDS = 300.0
#: A busy server can read a shorter upload at once, although no proxy has buffered it.
BUFFERED_SECONDS_MIN = 1.0
#: How many URLs a process remembers.
ROUTES_MAX = 256


class Route:
    """The way to one URL. There is no lock, because a forked child could inherit it locked. A race costs one probe."""

    def __init__(self) -> None:
        self._streams_until = self._probe_at = 0.0
        self._has_failed = False

    def streams(self) -> bool:
        return monotonic() < self._streams_until

    def claim_probe(self) -> bool:
        """Returns whether the caller must send a probe. A probe without a result needs no report."""
        now = monotonic()
        if now < self._probe_at or self.streams():
            return False
        self._probe_at = now + PROBE_INTERVAL_SECONDS
        return True

    def probed(self, response: Mapping[str, Any]) -> None:
        if self._confirm(response, PROBE_PAUSE_SECONDS):
            return
        # A busy server can fail one probe, and batches would then add to its load for minutes.
        if self._has_failed:
            self._probe_at = monotonic() + RESULT_SECONDS
        self._has_failed = True

    def uploaded(self, response: Mapping[str, Any], seconds: float) -> None:
        """Renews or revokes the result. The client took `seconds` from the upload's first line to its last."""
        if not self._confirm(response, seconds) and seconds >= BUFFERED_SECONDS_MIN:
            self.revoke()

    def revoke(self) -> None:
        self._streams_until = 0.0

    def _confirm(self, response: Mapping[str, Any], seconds: float) -> bool:
        # A cluster of 0.7.0 that has not recorded its protocol omits `streamed_ms`, and so gets batches.
        if seconds < PROBE_PAUSE_SECONDS or response.get("streamed_ms", 0) / 1000 < seconds / 2:
            return False
        self._streams_until, self._has_failed = monotonic() + RESULT_SECONDS, False
        return True


@lru_cache(ROUTES_MAX)
def route_to(url: str) -> Route:
    """All clients of a process share it, since a backend may create a client for each request."""
    return Route()


def rejects_streams(error: StarciteError) -> bool:
    """Whether a proxy has refused an upload for its form, for example with 411."""
    return error.code == "bad_answer" and error.status not in (401, 404, 429, 502, 503, 504, *PROXY_TIMEOUTS)
