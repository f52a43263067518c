"""What a backend does to its users' chats: creating them for an owner, and removing metadata."""

from __future__ import annotations

from typing import Any, Callable

import pytest
from issuer import token

from starcite import Starcite, StarciteError, _core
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


def test_a_list_by_owner_has_no_other_sessions(
    connect: Callable[..., Starcite], token_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    backend = connect(token_url, token(60))
    owner: Owner = {"type": "user", "id": f"idp:{backend.create().id}"}
    chat = backend.create(owner=owner)
    backend.create(owner={"type": "agent", "id": owner["id"]})
    assert [session["id"] for session in backend.list(owner=owner)] == [chat.id]
    invalid: list[Any] = [None, "user:ann", {"type": "user"}, {"type": "user", "id": ""}]
    for value in invalid:
        with pytest.raises(StarciteError, match="`owner`"):
            list(backend.list(owner=value))
    # Without the filter, the server responds as one of 0.3.0 does.
    monkeypatch.setattr(_core, "list_parameters", lambda *_: {"order": "recent"})
    assert [session["id"] for session in backend.list(1, owner=owner)] == [chat.id]


def test_remove_metadata_removes_keys_and_none_is_a_value(connect: Callable[..., Starcite], token_url: str) -> None:
    chat = connect(token_url, token(60)).create(metadata={"folder": "work", "pinned": True})
    assert chat.update(remove_metadata=["folder"], metadata={"pinned": None})["metadata"] == {"pinned": None}
