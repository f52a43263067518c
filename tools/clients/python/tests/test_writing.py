"""Batches, `expected_seq`, forks and bytes, also where a gateway times out."""

from __future__ import annotations

from typing import Any

import pytest
from conftest import Connect, Server
from gateway import Gateway

from starcite import Starcite, StarciteError
from starcite.types import BatchEvent

TIMEOUT = (504, '{"message": "Endpoint request timed out"}')


def batch(*types: str) -> list[BatchEvent]:
    return [{"type": type, "payload": {}} for type in types]


def test_a_batch_is_stored_whole_or_not_at_all(starcite: Starcite) -> None:
    chat = starcite.create()
    keyed: Any = [{"type": "a", "payload": {}, "key": "k"}]
    for events in (batch("a", "", "b"), batch(), batch(*"a" * 1001), keyed):
        with pytest.raises(StarciteError, match=r"invalid_event|payload_too_large"):
            chat.append_batch(events)
    with pytest.raises(StarciteError, match="expected_seq_conflict"):
        chat.append_batch(batch("a", "b"), expected_seq=1)
    assert [receipt["seq"] for receipt in chat.append_batch(batch("a", "b"), expected_seq=0)] == [1, 2]
    for handle in (chat, starcite.session(chat.id)):
        assert [receipt["seq"] for receipt in handle.append_batch(batch("c", "d"), key='"ü')] == [3, 4]
    with chat.run() as run:
        run.append_batch([{"type": "e", "payload": {"n": 1}, "actor": "agent:1"}], expected_seq=5)
        run.append("f", {"n": 2}, expected_seq=6)
    assert list(chat.answer(0)) == [{"n": 1}, {"n": 2}]


def test_an_expected_seq_survives_a_lost_response(connect: Connect, gateway: Gateway) -> None:
    chat = connect(gateway.url).create()
    for seq, key in enumerate([None, "k"]):
        gateway.timeouts = [TIMEOUT]
        assert chat.append("a", {}, key=key, expected_seq=seq)["seq"] == seq + 1
    gateway.timeouts = [TIMEOUT]
    assert [receipt["seq"] for receipt in chat.append_batch(batch("b", "c"), expected_seq=2)] == [3, 4]
    gateway.timeouts = [TIMEOUT]
    with pytest.raises(StarciteError, match="expected_seq_conflict") as refused:
        chat.append("a", {}, expected_seq=0)
    assert (refused.value.may_be_done, chat.get()["last_seq"]) == (False, 4)


def test_an_error_of_a_gateway_is_an_unknown_outcome(connect: Connect, gateway: Gateway) -> None:
    starcite = connect(gateway.url, retry_seconds=0)
    for timeout in [
        TIMEOUT,
        (504, '{"error": "gateway_timeout", "message": "late"}'),
        (503, '{"error": "upstream_unavailable", "message": "reset"}'),
        (500, '{"error": "Internal Server Error", "message": "reset"}'),
        (502, '{"error": {"code": 502}, "message": "reset"}'),
        (408, "{cut"),
        (408, '{"error": "timeout", "message": "late"}'),
        (499, "Client Closed Request"),
        (499, '{"error": "client_closed", "message": "late"}'),
        (200, "<html>"),
    ]:
        gateway.timeouts = [timeout]
        with pytest.raises(StarciteError) as failed:
            starcite.create()
        assert failed.value.may_be_done, timeout


@pytest.mark.parametrize("status", [408, 499, 502])
def test_a_proxys_timeout_is_retried_where_that_is_safe(connect: Connect, gateway: Gateway, status: int) -> None:
    timeout = (status, "The proxy gave up")
    starcite = connect(gateway.url)
    chat = starcite.create()
    gateway.timeouts = 2 * [timeout]
    assert chat.append("a", {})["seq"] == 1

    # A second attempt would fail with `session_exists`.
    gateway.timeouts = [timeout]
    with pytest.raises(StarciteError, match="bad_answer") as failed:
        starcite.create(f"{chat.id}_named")
    assert failed.value.may_be_done

    gateway.timeouts = 100 * [timeout]
    with pytest.raises(StarciteError, match="bad_answer"):
        connect(gateway.url, retry_seconds=0.5).session(chat.id).append("b", {})
    # The pauses begin at 50 ms, and double.
    assert 100 - len(gateway.timeouts) in (2, 3, 4)
    assert chat.get()["last_seq"] == 2


@pytest.mark.usefixtures("without_probes")
@pytest.mark.parametrize("status", [408, 499, 502])
def test_a_proxys_timeout_moves_on_to_the_next_url(
    connect: Connect, gateway: Gateway, shared_server: Server, status: int
) -> None:
    gateway.timeouts = 100 * [(status, "The proxy gave up")]
    connect([gateway.url, shared_server.url]).create()
    assert len(gateway.timeouts) == 99


def test_a_fork_shares_where_it_can_and_is_created_once(connect: Connect, gateway: Gateway) -> None:
    starcite = connect(gateway.url)
    chat = starcite.create()
    chat.append_batch(batch("a", "b"))
    gateway.timeouts = [TIMEOUT]
    fork = chat.fork(1)
    # The server copies under the client's id, and shares under one that it chooses.
    assert fork.id != gateway.requests[2][2]["id"]
    assert [session["id"] for session in starcite.list(forked_from=chat.id)] == [fork.id]
    assert [event["type"] for event in fork.events()["events"]] == ["a"]
    assert chat.fork(id=f"{chat.id}_named").id == f"{chat.id}_named"


def test_a_pipe_takes_bytes_and_skips_empty_parts(starcite: Starcite) -> None:
    chat = starcite.create()
    data = "\N{BYTE ORDER MARK}a€😀".encode()
    with chat.run() as run:
        parts = [None, b"", *(bytes([byte]) for byte in data), "", bytearray(b"b"), memoryview(b"c")]
        assert run.pipe(iter(parts)) == "a€😀bc"
        with pytest.raises(ValueError, match="not UTF-8 in the part that ends at byte 1"):
            run.pipe(iter([b"\xff"]))
        with pytest.raises(ValueError, match="ends within a UTF-8 character"):
            run.pipe(iter([b"\xe2\x82"]))
    assert [payload["text"] for payload in chat.answer(0)] == list("a€😀bc")
