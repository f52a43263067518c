"""Imports what httpx would import at its first request, by when gevent may have patched the standard library."""

import importlib
import sys


def import_httpcore() -> None:
    """httpcore imports trio if that is installed, and trio fails to import after gevent's patch."""
    if "gevent.monkey" not in sys.modules or "trio" in sys.modules:
        importlib.import_module("httpcore")
        return

    # With this entry, httpcore takes trio for missing.
    sys.modules["trio"] = None  # type: ignore[assignment]
    try:
        importlib.import_module("httpcore")
    finally:
        del sys.modules["trio"]
