"""A server that asks for tokens."""

from __future__ import annotations

import time
from typing import Callable

import pytest
from issuer import token

from starcite import Starcite, StarciteError


def test_a_new_token_is_asked_for_when_one_has_expired(connect_either: Callable[..., Starcite], token_url: str) -> None:
    asked = []

    def ask() -> str:
        asked.append(1)
        return token(2)

    chats = [connect_either(kind, token_url, ask).create() for kind in ("sync", "async")]
    followed = [chat.follow() for chat in chats]
    for chat, events in zip(chats, followed):
        chat.append("message", {"n": 1})
        assert next(events)["payload"] == {"n": 1}
    time.sleep(3.5)  # The streams end with their tokens.
    for chat, events in zip(chats, followed):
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
