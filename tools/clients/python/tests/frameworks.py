"""What the tests of the stores for agent frameworks have in common."""

from __future__ import annotations

import asyncio
import json
import multiprocessing
import os
import secrets
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any

from conftest import Server, leader
from gateway import Gateway
from issuer import token

from starcite import Starcite
from starcite._stores import parse_time
from starcite._sync import Session

# The gate runs these tests in a copy of the client's folder, from `tools/cli`.
TOOLS = Path(os.environ.get("CARGO_MANIFEST_DIR", Path(__file__).parents[2])).parent


def unique() -> str:
    """A prefix that separates a store from all others on a shared server."""
    return secrets.token_hex(6)


def example(name: str, url: str) -> str:
    """A program of the frameworks guide, for the server at this address."""
    program = (TOOLS.parent / "docs" / "examples" / "frameworks" / name).read_text()
    return program.replace("http://127.0.0.1:4000", url)


def nested(levels: int) -> Any:
    return json.loads('{"child":' * levels + '"[{"' + "}" * levels)


def restore(url: str, name: str, id: str) -> None:
    """Fills a session with events that the client of version 0.3.0 wrote."""
    lines = Path(__file__).with_name("stored-0.3.0").joinpath(f"{name}.jsonl").read_text().splitlines()
    with Starcite(url) as starcite:
        starcite.create(id).append_batch(map(json.loads, lines))


def end_next_scan_at(gateway: Gateway, seq: int) -> None:
    """The next page of the newest events is as if the later events had arrived during the server's scan."""

    def rewrite(path: str, query: dict[str, str]) -> None:
        if "last" in query:
            gateway.before = lambda path, query: None
            query.update(before=str(seq + 1), limit=query.pop("last"))

    gateway.before = rewrite


def ttl_of(session: Session) -> float | None:
    record = session.get()
    start = parse_time(max(record["updated_at"], record["last_event_at"]))
    return round((parse_time(record["expires_at"]) - start).total_seconds()) if "expires_at" in record else None


def check_ttl(url: str, id: str, write: Callable[[int | None], object]) -> None:
    """`write` changes the session through a store with the given TTL."""
    with Starcite(url) as starcite:
        session = starcite.session(id)
        for configured, expected in [(None, None), (600, 600), (9_000, 9_000), (None, 9_000), (700, 700), (700, 700)]:
            write(configured)
            assert ttl_of(session) == expected
        assert session.get()["version"] == 4, "only a changed TTL needs an update"
        # In a single record, this time looks like the result of a TTL.
        fixed = session.update(expires_at=session.get()["expires_at"])["expires_at"]
        for configured in (9_000, 600):
            write(configured)
            assert session.get()["expires_at"] == fixed


def in_loops_and_children(work: Callable[[int], Coroutine[Any, Any, None]]) -> None:
    """Runs `work` with 0 to 4: in two event loops, in two forked children, and in the parent again."""
    for n in (0, 1):
        asyncio.run(work(n))
    for n in (2, 3):
        child = multiprocessing.get_context("fork").Process(target=lambda n: asyncio.run(work(n)), args=[n])
        child.start()
        child.join()
        assert child.exitcode == 0
    asyncio.run(work(4))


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
