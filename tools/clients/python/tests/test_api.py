"""Every function of both clients, on a server where nothing fails."""

from __future__ import annotations

import pickle
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from uuid import uuid4

import pytest

from starcite import EventsGone, RunStopped, Session, Starcite, StarciteError
from starcite.types import EventPage


@pytest.fixture
def chat(starcite: Starcite) -> Session:
    return starcite.create()


def texts(page: EventPage) -> list[str]:
    return [event["payload"]["text"] for event in page["events"]]


def test_a_session_is_made_once(starcite: Starcite) -> None:
    name = f"a/b ? ü {uuid4()}"
    chat = starcite.create(name, title="Draft", metadata={"user": "7"}, ttl_seconds=3600)
    with pytest.raises(StarciteError) as refused:
        starcite.create(name)
    assert (refused.value.code, refused.value.status) == ("session_exists", 409)
    assert "POST /v1/sessions" in str(refused.value)
    starcite.open(name, title="Other")
    session = chat.get()
    assert (session["id"], session["title"], session["metadata"]) == (name, "Draft", {"user": "7"})
    assert "expires_at" in session


def test_a_session_is_changed_closed_and_deleted(starcite: Starcite) -> None:
    chat = starcite.create(title="Draft", metadata={"user": "7"})
    changed = chat.update(title="Final", metadata={"step": 2}, expected_version=1)
    assert (changed["title"], changed["metadata"]) == ("Final", {"user": "7", "step": 2})
    with pytest.raises(StarciteError, match="expected_version_conflict"):
        chat.update(title="Late", expected_version=1)
    assert chat.archive()["archived"] is True
    assert chat.unarchive()["archived"] is False
    chat.append("message", {"text": "hi"})
    assert chat.close()["closed"] is True
    with pytest.raises(StarciteError, match="session_closed"):
        chat.append("message", {"text": "late"})
    assert [event["payload"] for event in chat.follow()] == [{"text": "hi"}]
    assert chat.delete()["id"] == chat.id
    with pytest.raises(StarciteError, match="session_not_found"):
        chat.get()


def test_sessions_are_listed_in_pages(starcite: Starcite) -> None:
    user = str(uuid4())
    with ThreadPoolExecutor(20) as pool:
        made = list(pool.map(lambda _: starcite.create(metadata={"user": user}), range(103)))
    made[0].append("message", {"text": "new"})
    mine = {"user": user}
    assert {session["id"] for session in starcite.list(metadata=mine)} == {chat.id for chat in made}
    recent = list(starcite.list(order="recent", metadata=mine, limit=2, include="last_event"))
    assert len(recent) == 2
    assert recent[0]["last_event"]["payload"] == {"text": "new"}


def test_events_come_in_pages(chat: Session) -> None:
    for text in "abcd":
        chat.append("message" if text == "a" else "token", {"text": text}, actor="user:7")
    page = chat.events(last=2)
    assert texts(page) == ["c", "d"]
    assert page["previous_cursor"] is not None
    assert texts(chat.events(before=page["previous_cursor"])) == ["a", "b"]
    (joined,) = chat.events(cursor=1, types="token", join="text")["events"]
    assert (joined["payload"], joined["first_seq"], joined["seq"]) == ({"text": "bcd"}, 2, 4)


def test_a_key_is_taken_once(chat: Session) -> None:
    first = chat.append("approval", {"approved": True}, key="call_7")
    again = chat.append("approval", {"approved": True}, key="call_7")
    assert (first["seq"], again["seq"], again["deduped"]) == (1, 1, True)
    with pytest.raises(StarciteError, match="idempotency_conflict"):
        chat.append("approval", {"approved": False}, key="call_7")


def test_a_follower_gets_what_was_there_and_what_comes(chat: Session) -> None:
    for text in "ab":
        chat.append("message", {"text": text})
    events = chat.follow(last=1)
    assert next(events)["seq"] == 2
    chat.append("token", {"text": "c"})
    assert next(events)["seq"] == 3
    tokens = chat.follow(types=["token", "note.*"], join="text")
    assert next(tokens)["payload"] == {"text": "c"}
    chat.delete()
    with pytest.raises(StarciteError, match="session_not_found"):
        next(events)


def test_a_cursor_that_no_event_has_is_an_error_with_a_way_out(chat: Session) -> None:
    chat.append("message", {"text": "a"})
    with pytest.raises(EventsGone, match="cursor=1") as gone:
        next(chat.follow(99))
    assert (gone.value.code, gone.value.next_cursor) == ("resume_invalidated", 1)
    copy = pickle.loads(pickle.dumps(gone.value))
    assert (str(copy), copy.next_cursor) == (str(gone.value), 1)


def test_changes_of_all_sessions_are_told(starcite: Starcite) -> None:
    changes = starcite.changes()
    assert next(changes) == {"kind": "open"}
    chat = starcite.create()
    chat.append("message", {"text": "a"})
    mine = (change for change in changes if change.get("session_id") == chat.id)
    assert {change["kind"] for change in islice(mine, 3)} == {
        "session.activated",
        "session.created",
        "session.activity",
    }


def test_a_fork_begins_with_the_events_of_another_session(chat: Session) -> None:
    for text in "abc":
        chat.append("message", {"text": text})
    fork = chat.fork(seq=2, title="Another try")
    assert texts(fork.events()) == ["a", "b"]
    assert fork.get()["forked_from"] == {"session": chat.id, "seq": 2}
    chat.delete(forks=True)
    with pytest.raises(StarciteError, match="session_not_found"):
        fork.get()


def test_events_are_redacted_and_readers_pass_them(chat: Session) -> None:
    for text in "abc":
        chat.append("message", {"text": text})
    fork = chat.fork()
    receipt = chat.redact(1, forks=False)
    assert (receipt["ranges"], receipt["kept_by"]) == ([{"from": 1, "to": 1}], [fork.id])
    assert "kept_by" not in chat.redact(1, 2)
    assert [event["type"] for event in fork.events()["events"]][:3] == ["redacted", "redacted", "message"]
    assert list(chat.answer(since=0)) == []
    with pytest.raises(StarciteError, match="resume_invalidated"):
        chat.redact(3, created_at="2020-01-01T00:00:00Z")


def test_the_receipt_of_redactions_can_be_read_later(starcite: Starcite) -> None:
    chat = starcite.create(f"receipt/1? {uuid4()}")
    for text in "abc":
        chat.append("message", {"text": text})
    assert chat.redactions()["ranges"] == []
    chat.redact(1)
    redacted_at = chat.redact(3)["redacted_at"]
    receipt = starcite.session(chat.id).redactions()
    assert (receipt["ranges"], receipt["redacted_at"]) == ([{"from": 1, "to": 1}, {"from": 3, "to": 3}], redacted_at)


def test_a_run_writes_an_answer(chat: Session) -> None:
    assert list(chat.answer()) == []
    with chat.run("agent-1", ttl_seconds=600) as run:
        answer = chat.answer()
        with pytest.raises(StarciteError, match="run_active") as refused, chat.run("agent-2"):
            pass
        assert refused.value.details["active"]["worker"] == "agent-1"
        assert run.pipe(iter(["Blue ", "", "light"])) == "Blue light"
        assert next(answer) == {"text": "Blue "}
        run.pipe(iter([{"n": 1}]), type="usage")
        last = run.append("message", {"text": "Blue light"})["seq"]
    parts = [{"text": "Blue "}, {"text": "light"}, {"n": 1}, {"text": "Blue light"}]
    assert list(answer) == parts[1:]
    assert list(chat.answer(since=last)) == parts
    with chat.run() as run:
        run.pipe(iter(["again"]))
        assert list(islice(chat.answer(since=last), 5)) == [*parts, {"text": "again"}]
    assert [end["payload"]["status"] for end in chat.events(types="run.ended")["events"]] == ["done", "done"]


def test_a_block_that_raises_ends_its_run_as_failed(chat: Session) -> None:
    def model() -> Iterator[str]:
        yield "half"
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError), chat.run() as run:
        run.pipe(model())
    token, ended = chat.events(types="token,run.ended")["events"]
    assert (token["payload"], ended["payload"]["status"]) == ({"text": "half"}, "failed")


def test_a_reader_stops_a_run(chat: Session) -> None:
    assert chat.stop() is False
    is_closed = threading.Event()

    def model() -> Iterator[str]:
        try:
            yield "half"
            assert chat.stop("enough") is True
            while True:
                yield "more"
        finally:
            is_closed.set()

    with chat.run() as run:
        try:
            run.pipe(model())
        except RunStopped:
            run.append("message", {"text": "half"})  # What was said so far is kept.
        raise AssertionError("the append has reported it again")
    assert run.is_stopped
    assert is_closed.wait(60)
    saved, ended = chat.events(types="message,run.ended")["events"]
    assert (saved["payload"], ended["payload"]["status"]) == ({"text": "half"}, "stopped")


def test_a_worker_that_was_replaced_writes_no_more(chat: Session) -> None:
    with pytest.raises(StarciteError, match="run_ended"), chat.run("old") as old, chat.run("new", takeover=True):
        old.append("token", {"text": "late"})
    assert chat.events(types="token")["events"] == []


def test_threads_share_requests_and_one_bad_event_fails_alone(starcite: Starcite) -> None:
    chat = starcite.create()

    def append(number: int) -> int | str:
        try:
            return chat.append("" if number == 50 else "n", {"n": number})["seq"]
        except StarciteError as error:
            return error.code

    with ThreadPoolExecutor(20) as pool:
        seqs = list(pool.map(append, range(200)))
    assert seqs.pop(50) == "invalid_event"
    assert sorted(seqs) == list(range(1, 200))
    with pytest.raises(ValueError, match="JSON"):
        chat.append("n", {"n": float("nan")})
