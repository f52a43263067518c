"""The loop over a feed."""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import islice

import pytest
from conftest import Connect, Server
from issuer import token

from starcite import AsyncStarcite, FeedChange, Session, Starcite, StarciteError


def brief(change: FeedChange) -> object:
    if change["kind"] == "event":
        return change["event"]["seq"]
    return change["session"]["title"] if change["kind"] == "session" else change["kind"]


def chat_of(starcite: Starcite, count: int) -> Session:
    """A session whose id also serves as the name and the pattern of a feed."""
    chat = starcite.create(f"feed {secrets.token_hex(8)}", title="First")
    chat.append_batch([{"type": "message", "payload": {"n": n}} for n in range(count)])
    return chat


@contextmanager
def new_loop() -> Iterator[asyncio.AbstractEventLoop]:
    with closing(asyncio.new_event_loop()) as loop:
        yield loop
        loop.run_until_complete(loop.shutdown_asyncgens())


def test_a_worker_that_leaves_gets_its_last_change_again(starcite: Starcite, monkeypatch: pytest.MonkeyPatch) -> None:
    # A busy machine can exceed the usual timeout of a release.
    for module in ("_sync", "_async"):
        monkeypatch.setattr(f"starcite.{module}.RELEASE_SECONDS", 60)
    chat = chat_of(starcite, 3)
    # Without a release, the second loop would wait for ten minutes.
    feed = starcite.feed(chat.id, pattern=chat.id, types="message,note", lease_seconds=600)
    first = list(islice(feed, 3))
    feed.close()
    assert [brief(change) for change in first] == ["First", 1, 2]
    feed = starcite.feed(chat.id, pattern=chat.id, types=["note", "message"], lease_seconds=600)
    second = list(islice(feed, 2))
    chat.delete()
    assert [brief(change) for change in [*second, next(feed)]] == [2, 3, "deleted"]
    assert second[0]["key"] == first[2]["key"]
    assert (first[2]["deliveries"], second[0]["deliveries"]) == (1, 2)
    feed.close()


def test_a_feed_reports_a_redaction(starcite: Starcite) -> None:
    chat = chat_of(starcite, 2)
    feed = starcite.feed(chat.id, pattern=chat.id, types="note", lease_seconds=600)
    assert brief(next(feed)) == "First"
    chat.redact(1, 2)
    change = next(feed)
    assert change["kind"] == "redacted"
    assert change["ranges"] == [{"from": 1, "to": 2}]
    feed.close()


def test_a_feed_waits_out_a_restart(server: Server, connect: Connect) -> None:
    chat = chat_of(connect(server.url), 1)
    feed = connect(server.url, retry_seconds=0).feed("f", lease_seconds=600)
    assert [brief(change) for change in islice(feed, 2)] == ["First", 1]
    chat.append("message", {})
    server.kill()
    server.start()
    assert next(change for change in map(brief, feed) if change not in ("First", 1)) == 2
    feed.close()


def test_a_feed_reports_wrong_settings_and_its_deletion(token_url: str, connect: Connect) -> None:
    starcite = connect(token_url, lambda: token(600))
    chat = chat_of(starcite, 1)
    with pytest.raises(StarciteError, match="invalid_request: `types`"):
        next(starcite.feed(chat.id, types=[]))
    feed = starcite.feed(chat.id, pattern=chat.id)
    assert brief(next(feed)) == "First"
    with pytest.raises(StarciteError, match="subscription_already_exists"):
        next(starcite.feed(chat.id, start="now"))
    starcite.delete_feed(chat.id)
    with pytest.raises(StarciteError, match="subscription_not_found"):
        list(feed)


def test_a_worker_that_blocks_its_loop_acknowledges_before_its_next_change(shared_server: Server) -> None:
    with Starcite(shared_server.url) as starcite, new_loop() as loop:
        chat = chat_of(starcite, 2)
        feed = AsyncStarcite(shared_server.url).feed(chat.id, pattern=chat.id, lease_seconds=600, worker="same")
        run = loop.run_until_complete
        assert brief(run(anext(feed))) == "First"
        time.sleep(1.1)
        assert brief(run(anext(feed))) == 1
        assert brief(next(starcite.feed(chat.id, pattern=chat.id, lease_seconds=600, worker="same"))) == 1
        run(feed.aclose())


def test_workers_that_block_for_longer_than_the_lease_make_progress(shared_server: Server) -> None:
    with Starcite(shared_server.url) as starcite, new_loop() as one, new_loop() as other:
        chat, client = chat_of(starcite, 2), AsyncStarcite(shared_server.url)
        # Each loop stands still until the other worker has taken the batch.
        workers = [(loop, client.feed(chat.id, pattern=chat.id, lease_seconds=1)) for loop in (one, other)]
        assert 2 in (brief(loop.run_until_complete(anext(feed))) for loop, feed in 5 * workers)
        for loop, feed in workers:
            loop.run_until_complete(feed.aclose())
