"""What a backend does to its users' chats: creating them for an owner, and removing metadata."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import product
from typing import Any

import pytest
from conftest import Server
from issuer import token

from starcite import Starcite, StarciteError
from starcite.types import Owner

ANN: Owner = {"type": "user", "id": "ann"}
BOB: Owner = {"type": "user", "id": "bob"}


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


def test_open_refuses_the_chat_of_another_owner(
    connect: Callable[..., Starcite], token_url: str, shared_server: Server
) -> None:
    backend = connect(token_url, token(60))
    id = backend.create(owner=ANN).id
    backend.open(id, owner=ANN)
    backend.open(id, owner=BOB, accepted_owners=[ANN])
    agent: Owner = {**ANN, "type": "agent"}
    for other_id, owner in [(id, BOB), (id, agent), (backend.create().id, ANN)]:
        with pytest.raises(StarciteError, match="wrong_owner") as refused:
            backend.open(other_id, owner=owner)
        assert refused.value.status == 403
    for owner in (ANN, BOB):
        connect(shared_server.url).open(id, owner=owner)


def test_none_neither_gives_a_chat_to_the_backend_nor_widens_a_token(
    connect: Callable[..., Starcite], token_url: str
) -> None:
    backend = connect(token_url, token(60))
    chat = backend.create()
    calls: list[Callable[..., object]] = [backend.create, partial(backend.open, chat.id), chat.fork]
    for call, owner in product(calls, [None, {"type": "user"}]):
        with pytest.raises(StarciteError, match="invalid_session: `owner`"):
            call(owner=owner)
    with pytest.raises(StarciteError, match="needs an `owner`"):
        backend.open(chat.id, accepted_owners=[ANN])
    missing: list[Any] = [None, [], [None]]
    for ids in missing:
        with pytest.raises(StarciteError, match="invalid_issue_request"):
            backend.issue_token(
                principal={"tenant_id": "acme", "type": "user", "id": "ann"}, scopes=["session:read"], session_ids=ids
            )


def test_a_list_by_owner_has_no_other_sessions(connect: Callable[..., Starcite], token_url: str) -> None:
    backend = connect(token_url, token(60))
    owner: Owner = {"type": "user", "id": f"idp:{backend.create().id}"}
    chat = backend.create(owner=owner)
    backend.create(owner={"type": "agent", "id": owner["id"]})
    assert [session["id"] for session in backend.list(owner=owner)] == [chat.id]
    assert not list(backend.list(owner={**owner, "tenant_id": "other"}))
    invalid: list[Any] = [None, "user:ann", {"type": "user"}, {"type": "user", "id": ""}]
    for value in invalid:
        with pytest.raises(StarciteError, match="`owner`"):
            list(backend.list(owner=value))


def test_remove_metadata_removes_keys_and_none_is_a_value(connect: Callable[..., Starcite], token_url: str) -> None:
    chat = connect(token_url, token(60)).create(metadata={"folder": "work", "pinned": True})
    assert chat.update(remove_metadata=["folder"], metadata={"pinned": None})["metadata"] == {"pinned": None}
