"""Reads that take several requests, lists, and the lives of an id."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Any
from uuid import uuid4

import pytest
from conftest import Connect, Server
from gateway import Gateway

from starcite import EventsGone, Session, Starcite, StarciteError
from starcite.types import Event, EventPage


def write(chat: Session, type: str, payloads: list[dict[str, Any]]) -> None:
    for start in range(0, len(payloads), 1000):
        chat.append_batch([{"type": type, "payload": payload} for payload in payloads[start : start + 1000]])


def texts(events: Iterable[Event]) -> list[str]:
    return [event["payload"]["text"] for event in events]


def words(count: int) -> list[str]:
    return [str(number % 10) for number in range(count)]


#: The second answer is longer than what one request looks at, and the next edge cuts the first.
TURNS = ["one?", "".join(words(9_000)), "two?", "".join(words(12_000))]


@pytest.fixture(scope="module")
def long_chat(shared_server: Server) -> str:
    with Starcite(shared_server.url) as starcite:
        chat = starcite.create()
        for question, answer in (TURNS[:2], TURNS[2:]):
            chat.append("message", {"text": question})
            write(chat, "token", [{"text": word} for word in answer])
        return chat.id


def test_the_last_events_are_found_however_far_back(starcite: Starcite, long_chat: str) -> None:
    chat = starcite.session(long_chat)
    page = chat.events(last=50, types="message")
    assert (texts(page["events"]), page["previous_cursor"], page["next_cursor"]) == (["one?", "two?"], None, None)
    page = chat.events(last=2, limit=1, types="message")
    assert (texts(page["events"]), page["next_cursor"]) == (["one?"], 1)
    assert [event["seq"] for event in chat.events(last=1500)["events"]] == list(range(19_503, 21_003))
    with pytest.raises(StarciteError, match="invalid_parameter"):
        chat.events(last=0)


def test_joined_events_are_whole_across_requests(starcite: Starcite, long_chat: str) -> None:
    chat = starcite.session(long_chat)
    page = chat.events(last=1, join="text")
    assert (texts(page["events"]), page["events"][0]["first_seq"], page["previous_cursor"]) == (TURNS[3:], 9003, 9003)
    assert texts(chat.events(before=9003, join="text")["events"]) == TURNS[:3]
    assert texts(islice(chat.follow(last=3, join="text"), 3)) == TURNS[1:]


def test_half_a_surrogate_pair_is_kept_and_joined(starcite: Starcite) -> None:
    chat = starcite.create()
    with chat.run() as run:
        assert run.pipe(iter(["\\\ud83d", "\ude00"])) == "\\😀"
    assert texts(chat.events(types="token")["events"]) == ["\\\ud83d", "\ude00"]
    assert texts(islice(chat.follow(types="token"), 2)) == ["\\\ud83d", "\ude00"]
    assert texts(chat.events(types="token", join="text")["events"]) == ["\\😀"]


def test_the_edge_of_a_page_may_cut_a_character(starcite: Starcite) -> None:
    chat = starcite.create()
    write(chat, "token", [{"parts": [text]} for text in ["\ud83d", "\ude00", *words(9_999)]])
    (event,) = chat.events(last=1, join="parts.0")["events"]
    assert event["payload"] == {"parts": ["😀" + "".join(words(9_999))]}


def test_joins_ignore_the_named_members(starcite: Starcite) -> None:
    chat = starcite.create()
    with chat.run() as run:
        run.pipe(iter([{"text": text, "mine": text, "also": {"this": text}} for text in "ab"]))
    shown: dict[str, Any] = {"types": "token", "join": "text", "join_ignore": ["mine", "also.this"]}
    assert texts(chat.events(types="token", join="text", join_ignore=[])["events"]) == ["a", "b"]
    assert texts(chat.events(**shown)["events"]) == texts(islice(chat.follow(**shown), 1)) == ["ab"]
    assert [payload["text"] for payload in chat.answer(0, **shown)] == ["ab"]


@pytest.mark.parametrize("place", [{}, {"last": 6}])
@pytest.mark.parametrize(
    ("shown", "expected"),
    [
        ({"exclude_types": []}, [*"a1b2c3"]),
        ({"types": "t*", "exclude_types": "token"}, [*"123"]),
        ({"exclude_types": ["task.*"], "join": "text", "join_across": False}, [*"abc"]),
        ({"exclude_types": ["task.*"], "join": "text", "join_across": True}, ["abc"]),
    ],
)
def test_readers_exclude_types_and_join_across_what_they_hide(
    starcite: Starcite, shown: dict[str, Any], place: dict[str, Any], expected: list[str]
) -> None:
    chat = starcite.create()
    for text in "a1b2c3":
        chat.append("task.0.token" if text.isdigit() else "token", {"text": text})
    assert texts(chat.events(**shown, **place)["events"]) == expected
    assert texts(islice(chat.follow(**shown, **place), len(expected))) == expected


def test_a_join_across_hidden_events_is_whole_if_a_page_ends_among_them(shared_server: Server) -> None:
    class EndingEarly(Session):
        def _page(self, query: dict[str, str]) -> EventPage:
            """The first page ends like one whose scan has reached its bound at seq 4."""
            if query.pop("last", None) is None:
                return super()._page(query)
            return {**super()._page({**query, "cursor": "3"}), "previous_cursor": 4}

    with Starcite(shared_server.url) as starcite:
        chat = EndingEarly(starcite, starcite.create().id)
        for seq, type in enumerate(["token", "hidden", "token", "hidden", "hidden", "token"], 1):
            chat.append(type, {"text": str(seq)})
        (event,) = chat.events(last=1, types="token", join="text", join_across=True)["events"]
    assert (event["payload"]["text"], event["first_seq"]) == ("136", 1)


def test_an_answer_ends_with_its_run_whatever_the_reader_excludes(starcite: Starcite) -> None:
    chat = starcite.create()
    with chat.run() as run:
        for type in ("token", "task.0.token", "run.note"):
            run.append(type, {"text": type})
        answer = chat.answer(exclude_types=["task.*", "run.*"])
        assert next(answer) == {"text": "token"}
    assert [*answer] == []


def test_a_filter_that_cannot_be_used_is_an_error(starcite: Starcite) -> None:
    values: list[object] = [None, [], ["7"], {}, object(), float("nan")]
    filters: list[dict[str, Any]] = [{"metadata": {"user": value}} for value in values]
    filters += [{"forked_from": value} for value in values]
    filters += [{"metadata": None}, {"metadata": []}, {"metadata": ""}, {"metadata": {"user[]": "7"}}, {"user": "7"}]
    for wanted in filters:
        with pytest.raises(StarciteError, match="the filter `"):
            next(starcite.list(**wanted))
    user: Any = uuid4()
    chat = starcite.create(metadata={"user": str(user)})
    assert [session["id"] for session in starcite.list(metadata={"user": user})] == [chat.id]


@pytest.fixture
def chat(connect: Connect, gateway: Gateway) -> Session:
    """A session with two events."""
    chat = connect(gateway.url).create()
    write(chat, "message", [{"text": "old"}] * 2)
    return chat


def replace(server: Server, id: str, count: int = 3) -> None:
    """Another client deletes the session and creates it again."""
    with Starcite(server.url) as starcite:
        starcite.session(id).delete()
        write(starcite.create(id), "message", [{"text": "new"}] * count)


def test_a_stored_cursor_of_another_life_is_refused(chat: Session, shared_server: Server) -> None:
    life = chat.events()["created_at"]
    assert life == chat.get()["created_at"]
    assert texts(chat.events(cursor=1, created_at=life)["events"]) == ["old"]
    replace(shared_server, chat.id)
    with pytest.raises(EventsGone, match="resume_invalidated") as gone:
        chat.events(cursor=2, created_at=life)
    assert gone.value.next_cursor == 0
    for stream in (chat.follow(2, created_at=life), chat.answer(2, created_at=life)):
        with pytest.raises(EventsGone, match="resume_invalidated"):
            next(stream)
    chat.close()
    with pytest.raises(EventsGone, match="resume_invalidated"):
        next(chat.follow(3, created_at=life))


def test_a_time_in_milliseconds_names_its_life(chat: Session) -> None:
    life = chat.get()["created_at"][:23] + "Z"
    chat.close()
    assert texts(chat.follow(1, created_at=life)) == ["old"]
    assert list(chat.answer(2, created_at=life)) == []


def test_a_follower_does_not_resume_in_another_life(chat: Session, gateway: Gateway, shared_server: Server) -> None:
    events = chat.follow()
    assert texts(islice(events, 2)) == ["old", "old"]
    gateway.cut()
    replace(shared_server, chat.id)
    with pytest.raises(EventsGone, match="resume_invalidated"):
        next(events)


def test_the_pages_of_one_read_are_of_one_life(chat: Session, gateway: Gateway, shared_server: Server) -> None:
    write(chat, "message", [{"text": "old"}] * 1000)
    gateway.before = lambda _, query: replace(shared_server, chat.id) if "before" in query else None
    with pytest.raises(EventsGone, match="resume_invalidated"):
        chat.events(last=1002)


def test_a_handle_outlives_its_session(chat: Session, starcite: Starcite) -> None:
    assert texts(chat.events()["events"]) == texts(islice(chat.follow(), 2)) == ["old", "old"]
    chat.delete()
    starcite.create(chat.id)
    write(chat, "message", [{"text": "new"}] * 2)
    assert texts(chat.events(cursor=1)["events"]) == texts(islice(chat.follow(1), 1)) == ["new"]


def test_a_read_fails_if_a_proxy_removes_the_header_of_the_life(chat: Session, gateway: Gateway) -> None:
    gateway.passes_life = False
    with pytest.raises(StarciteError, match="lacks the header starcite-created-at"):
        chat.events()
    with pytest.raises(StarciteError, match="lacks the header starcite-created-at"):
        next(chat.follow())


def test_follow_gets_an_event_that_arrives_during_the_scan(gateway: Gateway) -> None:
    def end_early(_: str, query: dict[str, str]) -> None:
        """Such a page ends before its `last_seq`."""
        if "last" in query:
            query.update(before="2", limit=query.pop("last"))

    gateway.before = end_early
    with Starcite(gateway.url) as starcite:
        chat = starcite.create()
        write(chat, "message", [{"text": "a"}, {"text": "b"}])
        events = chat.follow(last=1, types="message")
        first = next(events)
        chat.append("message", {"text": "c"})
        assert texts([first, next(events)]) == ["a", "b"]
        events.close()


def test_a_page_with_a_bound_in_bytes_stays_short(starcite: Starcite) -> None:
    chat = starcite.create()
    for letter in "abc":
        chat.append("message", {"text": letter * 1000})
    page = chat.events(last=3, max_bytes=3000)
    assert ([event["seq"] for event in page["events"]], page["previous_cursor"]) == ([2, 3], 2)
