"""What a pipe has stored is a beginning of its stream, also after it has given up a part."""

from __future__ import annotations

import time
from collections.abc import Iterator
from itertools import count

import pytest
from conftest import Connect, Server
from gateway import Gateway
from test_upload import texts, wait_for, words

from starcite import StarciteError
from starcite._outbox import Outbox, Pending, Pipe, Segment

UPLOAD_SETTINGS = [None, True, False]


def too_deep() -> dict[str, object]:
    payload: dict[str, object] = {}
    for _ in range(300):
        payload = {"in": payload}
    return payload


def test_no_part_follows_one_that_was_given_up(connect: Connect, gateway: Gateway) -> None:
    chat = connect(gateway.url, retry_seconds=0, stream_uploads=False).create()
    taken: list[str] = []

    def drop_second_request(path: str, _: object) -> None:
        if path.endswith("/append") and sum(path == other for other, *_ in gateway.requests) == 2:
            # Later parts are queued by then.
            wait_for(lambda: len(taken) >= 3)
            raise ConnectionAbortedError

    def model() -> Iterator[str]:
        for n in count():
            taken.append(f"{n} ")
            yield taken[-1]
            wait_for(lambda: texts(chat))
            time.sleep(0.02)

    gateway.before = drop_second_request
    with chat.run() as run:
        with pytest.raises(StarciteError, match="connection_lost"):
            run.pipe(model())
        # The run itself remains usable.
        run.append("note", {})
        run.pipe(iter(["again"]), "retry")
    assert texts(chat) == ["0 "]
    assert [event["type"] for event in chat.events(last=3)["events"]] == ["note", "retry", "run.ended"]


@pytest.mark.parametrize("stream_uploads", UPLOAD_SETTINGS)
def test_no_part_follows_a_refused_one(connect: Connect, shared_server: Server, stream_uploads: bool | None) -> None:
    chat = connect(shared_server.url, stream_uploads=stream_uploads).create()
    with chat.run() as run, pytest.raises(StarciteError, match="invalid"):
        run.pipe(iter([*words(5), too_deep(), *words(2500)]))
    assert texts(chat) == words(5)


def test_no_part_with_a_key_follows_a_refused_one(connect: Connect, shared_server: Server) -> None:
    chat = connect(shared_server.url).create()
    with chat.run() as run, pytest.raises(StarciteError, match="invalid"):
        run.pipe(iter([too_deep(), "a", "b"]), idempotency_key="k")  # type: ignore[call-arg]
    assert texts(chat) == []


def test_a_dropped_segment_fails_the_pipes_that_share_it_and_no_other_call() -> None:
    outbox, error = Outbox(1), OSError("given up")
    failing, sharing, other = Pipe(), Pipe(), Pipe()
    first, shared = Segment(b"{}", True, failing), Segment(b"{}", True, sharing)
    assert shared.add(b"{}", failing)
    later, unrelated = Segment(b"{}", True, sharing), Segment(b"{}", True, other)
    append = Pending([{"type": "note"}])
    for call in (first, shared, append, later, unrelated):
        outbox.put(call)

    assert outbox.next() is first
    outbox.refused(error)

    assert [outbox.next(), outbox.next()] == [append, unrelated]
    assert [shared.exception(0), later.exception(0)] == [error, error]
    assert not unrelated.add(b"{}", failing)
    assert unrelated.add(b"{}", other)
