"""The trusted certificates. Loading them takes far longer than a request, so the clients of a process share them."""

from __future__ import annotations

import os
from contextlib import suppress
from functools import lru_cache
from ssl import SSLContext

import httpx

from ._local import Local, current_owner


def shared_tls() -> Local[SSLContext]:
    """The context for a new client, which sees any change to the certificates that the environment names."""
    return _load(_version("SSL_CERT_FILE"), _version("SSL_CERT_DIR"))


def _version(variable: str) -> object:
    path = os.environ.get(variable, "")
    with suppress(OSError):
        return path, os.stat(path).st_mtime_ns
    return path


@lru_cache(1)
def _load(*_versions: object) -> Local[SSLContext]:
    tls = Local(current_owner, httpx.create_ssl_context)
    # Loading them later would block the first request's event loop.
    tls.get()
    return tls
