"""`turns`: a model's history."""

from __future__ import annotations

from typing import Any

import pytest
from conftest import Connect, Server
from gateway import Gateway

from starcite import EventsGone, Session, Starcite, StarciteError, _async, _sync

#: A script's steps: `(` takes over with a new run, and `)` ends it. `?` is a question, `!` a question that the run
#: stores, `+` a token of the run, and `~` a token outside it. `#` is an event of another type. Each expected turn is
#: `?question` or an answer.
CASES = {
    "nothing": ("", ""),
    "a whole chat": ("?a ( +1 +2 ) ?b ( +3 ) ?c", "?a 12 ?b 3 ?c"),
    "a question between tokens": ("?a ( +1 ?b +2 (", "?a 12 ?b"),
    "a question before the first token": ("?a ( ?b +1 +2 (", "?a 12 ?b"),
    "other events between tokens": ("?a ( +1 #note +2 #run.started +3 ) ?b", "?a 123 ?b"),
    "answers after the last question": ("?a ( +1 ) ?b ( +2 ( +3", "?a 1 ?b"),
    "two answers": ("?a ( +1 ( +2 ) ?b", "?a 1 2 ?b"),
    "questions in a row": ("?a ?b ?c ( +1 ) ?d ?e", "?a ?b ?c 1 ?d ?e"),
    "blank answers": ("?a ( ) ( +\t +\n ) ?b", "?a ?b"),
    "an answer before any question": ("( +1 ) ?a", "?a"),
    "no question": ("( +1 )", ""),
    "a run's own question": ("( !a +1 ) ( !b +2", "?a 1 ?b"),
    "a run's question after a token": ("?a ( +1 !b +2 )", "?a 12 ?b"),
    "a run's question after an empty token": ("( + !a +1 ) ?b", "?a 1 ?b"),
    "a run's own question and another": ("( !a ?b +1 )", "?a 1 ?b"),
    "tokens outside runs": ("?a ~1 #note ~2 ?b ~3 ( +4 ) ?c ~5", "?a 12 ?b 3 4 ?c"),
    "a character in two tokens": ("?a ( +\ud83d ?b +\ude00 )", "?a 😀 ?b"),
}


def write(chat: Session, script: str) -> None:
    run = None
    for step in filter(None, script.split(" ")):
        kind, text = step[0], step[1:]
        if kind == "(":
            run = chat._ask("POST", "runs", body={"takeover": True, "ttl_seconds": 3600})["run"]
        elif kind == ")":
            chat._ask("POST", "runs", run, "end", body={"status": "done"})
        elif kind == "#":
            chat.append(text, {"text": "ignored"})
        else:
            event = {"type": "message" if kind in "?!" else "token", "payload": {"text": text}}
            chat._ask("POST", "append", body={**event, "run": run} if kind in "!+" else event)


def shown(chat: Session, **options: Any) -> list[str]:
    return [{"user": "?", "assistant": ""}[turn["role"]] + turn["content"] for turn in chat.turns(**options)]


def newest(turns: list[str], last: int) -> list[str]:
    turns = turns[-last:]
    while turns and not turns[0].startswith("?"):
        del turns[0]
    return turns


def limit_pages(monkeypatch: pytest.MonkeyPatch, events: int) -> None:
    for module in (_async, _sync):
        monkeypatch.setattr(module, "PAGE_EVENTS_MAX", events)


@pytest.mark.parametrize("name", CASES)
def test_turns_do_not_depend_on_the_edges_of_pages(
    starcite: Starcite, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    script, expected = CASES[name]
    chat, turns = starcite.create(), expected.split()
    write(chat, script)
    for events in (1000, 2, 1):
        limit_pages(monkeypatch, events)
        assert shown(chat, last=None) == turns
        for last in range(1, len(turns) + 2):
            assert shown(chat, last=last) == newest(turns, last), (events, last)


def test_a_second_message_during_an_answer_ends_the_history(starcite: Starcite) -> None:
    chat = starcite.create()
    chat.append("message", {"text": "first"})
    with chat.run() as run:
        run.pipe(iter("ab"))
        chat.append("message", {"text": "second"})
        run.pipe(iter("cd"))
    with chat.run() as run:
        run.pipe(iter("e"))
        assert chat.turns() == [
            {"role": "user", "content": "first"},
            {"role": "assistant", "content": "abcd"},
            {"role": "user", "content": "second"},
        ]


def test_questions_that_the_server_joins_stay_apart(starcite: Starcite, monkeypatch: pytest.MonkeyPatch) -> None:
    chat = starcite.create()
    for type, text in zip(["message", "message", "message", "token", "message"], "abc1d", strict=True):
        chat.append(type, {"text": text})
    assert chat.events(types="message,token", join="text")["events"][0]["payload"] == {"text": "abc"}
    for events in (1000, 2):
        limit_pages(monkeypatch, events)
        assert shown(chat) == ["?a", "?b", "?c", "1", "?d"]


def test_a_long_answer_is_whole(starcite: Starcite) -> None:
    chat = starcite.create()
    chat.append("message", {"text": "a"})
    with chat.run() as run:
        # The server joins neither parts that differ in another member, nor more than 64 KiB.
        run.append_batch([{"type": "token", "payload": {"text": "x", "n": n}} for n in range(200)])
        run.append_batch([{"type": "token", "payload": {"text": 10_000 * "y"}} for _ in range(20)])
    chat.append("message", {"text": "b"})
    assert shown(chat, last=3) == ["?a", 200 * "x" + 200_000 * "y", "?b"]


def test_other_types_and_a_path(starcite: Starcite) -> None:
    chat = starcite.create()
    chat.append("prompt", {"text": "a"})
    with chat.run() as run:
        deltas = [{"role": "assistant"}, {"content": "1"}, {"content": None}, {"content": "2"}, "text"]
        run.pipe(iter([*({"choices": [{"delta": delta}]} for delta in deltas), {"choices": []}]), "chunk")
    chat.append("message", {"text": "ignored"})
    chat.append("prompt", {"text": "b"})
    options = {"question_type": "prompt", "answer_type": "chunk", "join": "choices.0.delta.content"}
    assert shown(chat, **options) == ["?a", "12", "?b"]


def choice(index: int = 0, **delta: object) -> dict[str, Any]:
    return {"choices": [{"index": index, "delta": delta}]}


def block(**delta: str) -> dict[str, Any]:
    return {"type": "content_block_delta", "index": 0, "delta": delta}


def candidate(*parts: object) -> dict[str, Any]:
    return {"candidates": [{"content": {"parts": parts}}]}


#: Each stream has the answer "Oslo", beside reasoning and a tool's input. Its first chunk has no word of the answer.
STREAMS: dict[str, list[dict[str, Any]]] = {
    "Chat Completions": [
        choice(role="assistant", content=None, reasoning_content="Hm"),
        *(choice(content=text) for text in ("Os", "lo")),
        choice(1, content="Rome"),
        choice(tool_calls=[{"function": {"arguments": "{}"}}]),
        {"choices": [], "usage": {}},
    ],
    "Responses": [
        {"type": "response.reasoning_summary_text.delta", "delta": "Hm"},
        *({"type": "response.output_text.delta", "delta": text} for text in ("Os", "lo")),
        {"type": "response.output_text.done", "text": "Oslo"},
        {"type": "response.function_call_arguments.delta", "delta": "{}"},
        {"type": "response.mcp_call_arguments.delta", "delta": "{}"},
        {"type": "response.code_interpreter_call_code.delta", "delta": "1 + 1"},
    ],
    "Realtime": [
        {"type": "response.created", "response": {}},
        {"type": "response.output_audio.delta", "delta": "UklGRg=="},
        {"type": "response.output_audio_transcript.delta", "delta": "O"},
        {"type": "response.audio_transcript.delta", "delta": "s"},
        {"type": "response.text.delta", "delta": "lo"},
        {"type": "response.text.done", "text": "Oslo"},
    ],
    "AG-UI": [
        {"type": "RUN_STARTED", "runId": "1"},
        {"type": "REASONING_MESSAGE_CONTENT", "delta": "Hm"},
        {"type": "THINKING_TEXT_MESSAGE_CONTENT", "delta": "Hm"},
        *({"type": "TEXT_MESSAGE_CONTENT", "delta": text} for text in ("Os", "lo")),
        {"type": "TOOL_CALL_ARGS", "delta": "{}"},
    ],
    "Anthropic": [
        {"type": "message_start", "message": {}},
        block(type="thinking_delta", thinking="Hm"),
        *(block(type="text_delta", text=text) for text in ("Os", "lo")),
        {"type": "text", "text": "lo", "snapshot": "Oslo"},
        block(type="input_json_delta", partial_json="{}"),
    ],
    "AI SDK": [
        {"type": "data-weather", "data": {}},
        {"type": "reasoning-delta", "id": "0", "text": "Hm"},
        {"type": "text-delta", "id": "1", "text": "Os"},
        {"type": "text-delta", "id": "1", "delta": "lo"},
        {"type": "tool-input-delta", "id": "2", "delta": "{}"},
    ],
    "Gemini": [candidate({"text": "Hm", "thought": True}), candidate({"text": "Os"}, {"text": "lo"})],
    "Mistral": [
        {"data": choice(content=[{"type": "thinking", "thinking": [{"text": "Hm"}]}])},
        {"data": choice(content=[{"type": "text", "text": "Os"}])},
        {"data": choice(content="lo")},
    ],
    "Bedrock": [
        {"messageStart": {"role": "assistant"}},
        {"contentBlockDelta": {"delta": {"reasoningContent": {"text": "Hm"}}}},
        *({"contentBlockDelta": {"delta": {"text": text}}} for text in ("Os", "lo")),
    ],
}


@pytest.mark.parametrize("provider", STREAMS)
def test_chunks_give_their_answer_and_nothing_else(starcite: Starcite, provider: str) -> None:
    chat = starcite.create()
    write(chat, "?a")
    for chunks in (STREAMS[provider], STREAMS[provider][:1]):
        with chat.run() as run:
            run.pipe(iter(chunks))
    write(chat, "?b")
    for join in ("text", "delta", "delta.text"):
        assert shown(chat, join=join) == ["?a", "Oslo", "?b"]


def test_an_answer_of_an_unknown_form_is_an_error(starcite: Starcite) -> None:
    chat = starcite.create()
    write(chat, "?a")
    with chat.run() as run:
        run.pipe(iter([{"word": "Os"}, {"word": "lo"}, {"tokens": 2}]))
    write(chat, "?b")
    with pytest.raises(StarciteError, match=r"invalid_event: the answer at seq 3 .*`join`"):
        chat.turns()
    assert (shown(chat, last=1), shown(chat, join="word")) == (["?b"], ["?a", "Oslo", "?b"])


def answered_with(starcite: Starcite, part: dict[str, str]) -> Session:
    chat = starcite.create()
    write(chat, "?a")
    with chat.run() as run:
        run.pipe(iter([part]))
    write(chat, "?b")
    return chat


@pytest.mark.parametrize(
    ("type", "join"),
    [
        ("message_chunk", "content"),
        ("message_delta", "text"),
        ("data", "text"),
        ("data-chunk", "text"),
        ("response.chunk", "text"),
        ("response.words.delta", "delta"),
    ],
)
def test_an_own_part_counts_although_its_type_resembles_a_providers(starcite: Starcite, type: str, join: str) -> None:
    assert shown(answered_with(starcite, {"type": type, join: "Oslo"}), join=join) == ["?a", "Oslo", "?b"]


@pytest.mark.parametrize("type", ["message_chunk", "data-chunk", "response.words.delta"])
def test_a_type_that_only_resembles_a_providers_is_unknown(starcite: Starcite, type: str) -> None:
    with pytest.raises(StarciteError, match="invalid_event"):
        answered_with(starcite, {"type": type, "delta": "Oslo"}).turns()


@pytest.mark.parametrize(
    "failure",
    [
        {"type": "response.failed", "response": {"error": {"message": "Overloaded"}}},
        {"type": "error", "message": "Overloaded"},
        {"type": "error", "error": {"message": "Overloaded"}},
    ],
)
def test_a_chunk_that_reports_a_failure_fails_its_run(starcite: Starcite, failure: dict[str, Any]) -> None:
    chat = starcite.create()
    with pytest.raises(StarciteError, match=r"model_failed: .*Overloaded"), chat.run() as run:
        run.pipe(iter(["Do not ", failure, "later"]))
    _, *parts, end = (event["payload"] for event in chat.events()["events"])
    assert (parts, end["status"]) == ([{"text": "Do not "}, failure], "failed")


def test_a_fork_and_a_redaction(starcite: Starcite) -> None:
    chat = starcite.create()
    write(chat, "?a ( +1 +2 +3 ) ?secret ?b")
    fork = chat.fork(4)
    write(fork, "?c")
    chat.redact(2, 3, forks=False)
    chat.redact(7)
    assert (shown(fork), shown(chat)) == (["?a", "12", "?c"], ["?a", "23", "?b"])


def test_bad_input_is_an_error(starcite: Starcite) -> None:
    chat = starcite.create()
    chat.append("message", {"parts": []})
    write(chat, "?a")
    assert shown(chat, last=1) == ["?a"]
    with pytest.raises(StarciteError, match=r"invalid_event.*seq 1 "):
        chat.turns()
    for last in (0, -1, 1.5, "2", True):
        with pytest.raises(ValueError, match="`last` must be"):
            shown(chat, last=last)


def test_only_the_needed_events_are_read(connect: Connect, gateway: Gateway) -> None:
    chat = connect(gateway.url).create()
    write(chat, " ".join(f"?{n} ( +{n} )" for n in range(10)) + " ?last")
    gateway.requests.clear()
    assert shown(chat, last=5) == ["?8", "8", "?9", "9", "?last"]
    assert [query["last"] for _, query, _ in gateway.requests] == ["10"]


def test_pages_of_a_reused_id_are_not_mixed(
    connect: Connect, gateway: Gateway, shared_server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    chat, direct = connect(gateway.url).create(), connect(shared_server.url)
    write(chat, "?a ( +1 ) ?b")

    def reuse(_: str, query: dict[str, str]) -> None:
        if "before" in query:
            direct.session(chat.id).delete()
            write(direct.create(chat.id), "?x ( +9 ) ?y")

    gateway.before = reuse
    limit_pages(monkeypatch, 1)
    with pytest.raises(EventsGone):
        chat.turns()
