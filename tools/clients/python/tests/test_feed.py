"""The loop over a feed."""

from __future__ import annotations

import secrets
from itertools import islice

import pytest
from conftest import Connect, Server
from issuer import token

from starcite import FeedChange, Session, Starcite, StarciteError


def brief(change: FeedChange) -> object:
    if change["kind"] == "event":
        return change["event"]["seq"]
    return change["session"]["title"] if change["kind"] == "session" else change["kind"]


def chat_of(starcite: Starcite, count: int) -> Session:
    """A session whose id also serves as the name and the pattern of a feed."""
    chat = starcite.create(f"feed {secrets.token_hex(8)}", title="First")
    chat.append_batch([{"type": "message", "payload": {"n": n}} for n in range(count)])
    return chat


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
    feed.close()


def test_a_feed_reports_a_redaction(starcite: Starcite) -> None:
    chat = chat_of(starcite, 2)
    feed = starcite.feed(chat.id, pattern=chat.id, types="note")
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
