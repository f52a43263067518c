"""What the tests of the stores for agent frameworks have in common."""

from __future__ import annotations

import os
import re
import secrets
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from conftest import Server, leader
from gateway import Gateway
from issuer import token

from starcite import Starcite

# The gate runs these tests in a copy of the client's folder, from `tools/cli`.
TOOLS = Path(os.environ.get("CARGO_MANIFEST_DIR", Path(__file__).parents[2])).parent


def unique() -> str:
    """A prefix that separates a store from all others on a shared server."""
    return secrets.token_hex(6)


def example(page: str, url: str) -> str:
    """The first Python program of a guide, for the server at this address."""
    text = (TOOLS.parent / "docs" / "guides" / page).read_text()
    program: str = re.findall(r"```python\n(.+?)```", text, re.DOTALL)[0]
    return program.replace("http://127.0.0.1:4000", url)


def user_token(url: str, user: str, scopes: str = "create read append delete") -> str:
    """A token for the sessions that the user creates."""
    with Starcite(url, token(600)) as backend:
        return backend.issue_token(
            principal={"tenant_id": "acme", "id": user, "type": "user"},
            scopes=[f"session:{scope}" for scope in scopes.split()],
        )["token"]


@contextmanager
def losing_leader(cluster: list[Server], append: int) -> Iterator[str]:
    """The address of a cluster whose leader is killed when it has stored so many appends. The client gets no receipt
    for the last of them, and its further requests go to another node."""
    first = leader(cluster)
    gateway, appends, killed = Gateway(first.port), count(1), threading.Event()

    def after(path: str, status: int) -> bool:
        if not path.endswith("/append") or status != 201 or next(appends) != append:
            return True
        first.kill()
        gateway.port = next(node for node in cluster if node is not first).port
        killed.set()
        return False

    gateway.after = after
    try:
        yield gateway.url
    finally:
        gateway.close()
    assert killed.is_set()
