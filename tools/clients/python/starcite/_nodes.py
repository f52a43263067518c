"""Chooses the node for each request. Nothing here does IO."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from math import inf
from time import monotonic

import httpx

from ._core import PROXY_TIMEOUTS, StarciteError

#: For so long, a node that has not responded ranks below nodes that have returned errors.
AVOID_SECONDS = 10.0


class Node:
    """What is known about one URL, in times of `monotonic`."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.heard_at = -inf
        self.avoided_until = -inf
        self.check_due_at = -inf


class Nodes:
    """The nodes of one list of URLs. There is no lock: a race costs one attempt."""

    def __init__(self, urls: Iterable[str]) -> None:
        self.all = [Node(url) for url in urls]
        #: The node for the next request.
        self.current = self.all[0]

    def note_failure(self, node: Node, error: StarciteError) -> None:
        """Moves on if the node or its network has caused the error."""
        is_unreachable = error.code in ("connection_lost", "bad_certificate")
        is_proxy_timeout = error.code == "bad_answer" and error.status in PROXY_TIMEOUTS
        if not is_unreachable and not is_proxy_timeout and (error.status or 0) < 500:
            return
        node.avoided_until = monotonic() + (AVOID_SECONDS if is_unreachable else 0.0)
        # Many requests can fail together, and only the first moves on.
        if node is self.current:
            self.current = min(self.all, key=lambda other: other.avoided_until)


def checked_urls(urls: str | Iterable[str]) -> tuple[str, ...]:
    """The distinct URLs. A wrong one in a list is an error at once, or it would go unnoticed until a node fails."""
    if isinstance(urls, str) or not isinstance(urls, Iterable):
        return (str(httpx.URL(urls)).rstrip("/"),)
    texts = [str(url).strip().rstrip("/") for url in urls]
    if not texts:
        raise StarciteError("Starcite()", "bad_url", "the list of URLs is empty")
    for place, text in enumerate(texts):
        if not _is_http(text):
            message = f"{text!r} at index {place} is not a URL such as http://127.0.0.1:4000"
            raise StarciteError("Starcite()", "bad_url", message)
    return tuple(dict.fromkeys(texts))


def _is_http(text: str) -> bool:
    with suppress(httpx.InvalidURL):
        url = httpx.URL(text)
        return url.scheme in ("http", "https") and bool(url.host)
    return False
