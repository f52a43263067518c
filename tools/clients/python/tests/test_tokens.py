"""A server that asks for tokens."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

import pytest
from issuer import token

from starcite import Starcite, StarciteError


def test_a_new_token_is_asked_for_when_one_has_expired(connect_either: Callable[..., Starcite], token_url: str) -> None:
    asked: list[str] = []

    def ask(kind: str) -> str:
        # A request fails if its new token has expired too, so only the first is short.
        seconds = 600 if kind in asked else 2
        asked.append(kind)
        return token(seconds)

    chats = [connect_either(kind, token_url, partial(ask, kind)).create() for kind in ("sync", "async")]
    followed = [chat.follow() for chat in chats]
    for chat, events in zip(chats, followed, strict=True):
        chat.append("message", {"n": 1})
        assert next(events)["payload"] == {"n": 1}
    time.sleep(3.5)  # The streams end with their tokens.
    for chat, events in zip(chats, followed, strict=True):
        chat.append("message", {"n": 2})
        assert next(events)["payload"] == {"n": 2}
    assert len(asked) >= 4


def test_a_text_that_has_expired_is_an_error(connect: Callable[..., Starcite], token_url: str) -> None:
    with pytest.raises(StarciteError, match="unauthorized") as refused:
        connect(token_url, token(-5)).create()
    assert refused.value.status == 401


def test_a_user_gets_a_token_of_its_own(connect: Callable[..., Starcite], token_url: str) -> None:
    backend = connect(token_url, token(60))
    chat = backend.create()
    made = backend.issue_token(
        principal={"tenant_id": "acme", "id": "7", "type": "user"},
        scopes=["session:read", "session:append"],
        session_ids=[chat.id],
        ttl_seconds=60,
    )
    user = connect(token_url, made["token"])
    with pytest.raises(StarciteError, match="forbidden_scope"):
        user.create()
    mine = user.session(chat.id)
    assert mine.append("approval", {"approved": True}, key="call_7")["seq"] == 1
    assert mine.append("approval", {"approved": True}, key="call_7")["deduped"] is True
    assert chat.events()["events"][0]["actor"] == "user:7"


PAGES = ["<html>\r\n<title>502 Bad Gateway</title>\r\n</html>\r\n", "Bad Gateway", '{"error":502}', "Zu spät"]


@pytest.mark.parametrize("failure", [*PAGES, OSError("the backend is down")])
def test_a_failed_renewal_is_retried(connect: Callable[..., Starcite], token_url: str, failure: object) -> None:
    chat = connect(token_url, token(600)).create()
    results = 2 * [token(-5), failure, failure, token(600) + "\n"]

    def fetch() -> object:
        if isinstance(result := results.pop(0), Exception):
            raise result
        return result

    assert connect(token_url, fetch).session(chat.id).append("message", {})["seq"] == 1
    assert next(connect(token_url, fetch).session(chat.id).follow())["seq"] == 1
    assert results == []


@pytest.mark.parametrize("page", PAGES)
def test_an_error_page_that_lasts_is_reported(connect: Callable[..., Starcite], token_url: str, page: str) -> None:
    results = [page]
    starcite = connect(token_url, lambda: results[-1], retry_seconds=0.1)
    with pytest.raises(StarciteError, match="no_token") as failed:
        starcite.create()
    assert not failed.value.may_be_done
    results.append(token(600))
    assert starcite.create().get()["last_seq"] == 0


def test_open_streams_and_feeds_report_an_error_page_that_lasts(
    connect: Callable[..., Starcite], token_url: str
) -> None:
    chat = connect(token_url, token(600)).create()
    chat.append("message", {})
    pages: list[str] = []
    starcite = connect(token_url, lambda: pages[0] if pages else token(3), retry_seconds=1)
    events, changes = starcite.session(chat.id).follow(), starcite.feed(chat.id, pattern=chat.id)
    assert (next(changes)["kind"], next(events)["seq"]) == ("session", 1)
    pages.append(PAGES[0])
    for stream in (events, changes):
        with pytest.raises(StarciteError, match="no_token"):
            list(stream)


def test_a_local_error_is_not_retried(connect: Callable[..., Starcite], token_url: str) -> None:
    with pytest.raises(StarciteError, match="no_token"):
        connect(token_url, PAGES[0], retry_seconds=3600).create()
    with pytest.raises(ZeroDivisionError):
        connect(token_url, lambda: 1 / 0, retry_seconds=3600).create()
    with pytest.raises(StarciteError, match="bad_url"):
        connect(token_url.removeprefix("http://"), retry_seconds=3600).create()
