"""A key stores one event or one batch, with and without a token, whichever run repeats it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import pytest
from conftest import Connect, Server
from issuer import token

from starcite import Run, Session, Starcite, StarciteError
from starcite.types import BatchEvent, Receipt

KEY = "call_7"


@pytest.fixture(params=["without a token", "with a token"])
def client(request: pytest.FixtureRequest, connect: Connect, shared_server: Server, token_url: str) -> Starcite:
    return connect(token_url, token(600)) if request.param == "with a token" else connect(shared_server.url)


def charges(count: int, cents: int = 500) -> list[BatchEvent]:
    return [{"type": "charge", "payload": {"cents": cents, "n": n}, "metadata": {"by": "é"}} for n in range(count)]


def append(writer: Session | Run, events: list[BatchEvent]) -> list[Receipt]:
    if len(events) > 1:
        return writer.append_batch(events, key=KEY)
    return [writer.append(events[0]["type"], events[0]["payload"], key=KEY, metadata=events[0]["metadata"])]


def append_as_0_7_0(chat: Session, run: int | None, events: list[BatchEvent]) -> list[Receipt]:
    """That version's request, with the key as the producer."""
    key = {"idempotency_key": KEY} if len(events) == 1 else {}
    numbered = [{**key, **event, "producer_id": KEY, "producer_seq": n} for n, event in enumerate(events, 1)]
    receipts: list[Receipt] = chat._ask("POST", "append", body={"events": numbered, "run": run})["events"]
    return receipts


PLACES: dict[str, Callable[[Session], AbstractContextManager[Any]]] = {
    "outside": nullcontext,
    "in a run": lambda chat: chat.run(),
}


def check_repetitions(chat: Session, first: list[Receipt]) -> None:
    seqs = [receipt["seq"] for receipt in first]
    for place in PLACES.values():
        with place(chat) as writer:
            again = append(writer, charges(len(seqs)))
            assert [(receipt["seq"], receipt["deduped"]) for receipt in again] == [(seq, True) for seq in seqs]
            with pytest.raises(StarciteError, match="_conflict"):
                append(writer, charges(len(seqs), cents=600))
    assert [event["seq"] for event in chat.events(types="charge")["events"]] == seqs


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("count", [1, 3])
def test_a_repetition_stores_nothing(client: Starcite, place: str, count: int) -> None:
    chat = client.create()
    with PLACES[place](chat) as writer:
        first = append(writer, charges(count))
    check_repetitions(chat, first)


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("count", [1, 3])
def test_a_repetition_after_the_upgrade_stores_nothing(
    connect: Connect, token_url: str, place: str, count: int
) -> None:
    chat = connect(token_url, token(600)).create()
    with PLACES[place](chat) as writer:
        first = append_as_0_7_0(chat, None if writer is chat else writer.id, charges(count))
    check_repetitions(chat, first)
    assert not append(chat.fork(), charges(count))[0]["deduped"]


@pytest.mark.parametrize("version", ["today", "0.7.0"])
@pytest.mark.parametrize("stored", [1, 2, 3])
def test_a_batch_of_another_length_is_refused(client: Starcite, version: str, stored: int) -> None:
    chat = client.create()
    if version == "today":
        chat.append_batch(charges(stored), key=KEY)
    else:
        events = [{**event, "producer_id": KEY, "producer_seq": n} for n, event in enumerate(charges(stored), 1)]
        chat._ask("POST", "append", body={"events": events})
    for place in PLACES.values():
        for count in {1, 2, 3} - {stored}:
            with place(chat) as writer, pytest.raises(StarciteError, match="_conflict"):
                writer.append_batch(charges(count), key=KEY)
    assert all(receipt["deduped"] for receipt in chat.append_batch(charges(stored), key=KEY))
    assert len(chat.events(types="charge")["events"]) == stored


def test_a_batch_keeps_its_metadata_and_an_invalid_one_is_refused_as_without_a_key(client: Starcite) -> None:
    chat = client.create()
    with pytest.raises(StarciteError, match="invalid_event"):
        chat.append_batch([], key=KEY)
    invalid: list[Any] = ["", [1]]
    for metadata in invalid:
        with pytest.raises(StarciteError, match="invalid_metadata"):
            chat.append_batch([{"type": "charge", "payload": {}, "metadata": metadata}, *charges(1)], key=KEY)
    chat.append_batch(charges(2), key=KEY)
    stored = [event["metadata"] for event in chat.events()["events"]]
    assert [(one["by"], one.get("starcite_batch_size")) for one in stored] == [("é", 2), ("é", None)]


def test_a_repetition_is_found_behind_many_events(client: Starcite) -> None:
    chat = client.create()
    with chat.run() as run:
        (first,) = append(run, charges(1))
    chat.append_batch(charges(250))
    with chat.run() as run:
        assert append(run, charges(1))[0]["seq"] == first["seq"]
