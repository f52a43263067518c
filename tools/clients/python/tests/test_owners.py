"""What a backend does to its users' chats: creating them for an owner, and removing metadata."""

from __future__ import annotations

from typing import Callable

import pytest
from issuer import token

from starcite import Starcite, StarciteError
from starcite.types import Owner


def test_a_backend_creates_chats_and_forks_for_a_user(connect: Callable[..., Starcite], token_url: str) -> None:
    backend = connect(token_url, token(60))
    template = backend.create()
    owner: Owner = {"type": "user", "id": f"user-of-{template.id}"}
    issued = backend.issue_token(
        principal={"tenant_id": "acme", "type": "user", "id": owner["id"]},
        scopes=["session:create", "session:read", "session:append"],
    )
    user = connect(token_url, issued["token"])
    chats = [backend.create(owner=owner), backend.open(owner["id"], owner=owner), template.fork(owner=owner)]
    for chat in chats:
        assert user.session(chat.id).append("message", {})["seq"] == 1
    assert {session["id"] for session in user.list()} == {chat.id for chat in chats}
    with pytest.raises(StarciteError, match="only a service") as refused:
        user.create(owner=owner)
    assert refused.value.status == 403


def test_remove_metadata_removes_keys_and_none_is_a_value(connect: Callable[..., Starcite], token_url: str) -> None:
    chat = connect(token_url, token(60)).create(metadata={"folder": "work", "pinned": True})
    assert chat.update(remove_metadata=["folder"], metadata={"pinned": None})["metadata"] == {"pinned": None}
