"""The checkpointer for LangGraph."""

from __future__ import annotations

import asyncio
import json
import operator
import random
import threading
from collections.abc import AsyncGenerator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Annotated, Any, TypedDict

import pytest
from conftest import Server
from frameworks import (
    TOOLS,
    check_ttl,
    end_next_scan_at,
    example,
    in_loops_and_children,
    losing_leader,
    nested,
    restore,
    ttl_of,
    unique,
    user_token,
)
from gateway import Gateway
from issuer import token
from langchain_core.runnables import RunnableConfig
from langgraph.channels.delta import DeltaChannel
from langgraph.checkpoint.base import BaseCheckpointSaver, CheckpointTuple, empty_checkpoint
from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, StateGraph
from langgraph.types import Command, Send, interrupt
from test_owners import ANN, BOB

from starcite import AsyncStarcite, Starcite, StarciteError
from starcite.langgraph import StarciteSaver

Saver = BaseCheckpointSaver[Any]
#: Exceeds a request as Base64.
LARGE = "x" * 6_000_000


@pytest.fixture(autouse=True)
def _without_tracing(monkeypatch: pytest.MonkeyPatch) -> None:
    """A developer's settings must not send the tests' graphs to LangSmith."""
    monkeypatch.setenv("LANGSMITH_TRACING_V2", "false")


@pytest.fixture
def saver(shared_server: Server) -> Iterator[StarciteSaver]:
    with Starcite(shared_server.url) as starcite:
        yield StarciteSaver(starcite, prefix=unique())


def at(id: str | None = None, thread: str = "thread", namespace: str = "") -> RunnableConfig:
    return {"configurable": {"thread_id": thread, "checkpoint_ns": namespace, **({"checkpoint_id": id} if id else {})}}


def put(saver: Saver, id: str, parent: str | None, values: dict[str, str], changed: list[str]) -> None:
    """Stores a checkpoint in which each value is its own version."""
    checkpoint = empty_checkpoint()
    checkpoint.update({"id": id, "ts": "", "channel_values": values, "channel_versions": {**values}})
    saver.put(at(parent), checkpoint, {}, {name: values[name] for name in changed})


def extend(notes: list[str], updates: Any) -> list[str]:
    return [*notes, *(note for update in updates for note in update)]


class State(TypedDict):
    steps: Annotated[list[str], operator.add]
    notes: Annotated[list[str], DeltaChannel(extend, snapshot_frequency=3)]


class Question(TypedDict):
    answer: str


def branching(saver: Saver) -> Any:
    inner = StateGraph(Question).add_node("ask", lambda state: {"answer": interrupt("Sure?")})
    ask = inner.add_edge(START, "ask").compile()
    builder = StateGraph(State)
    builder.add_node("left", lambda state: {"steps": ["left"], "notes": [str(len(state["steps"]))]})
    builder.add_node("right", lambda state: {"steps": [ask.invoke({"answer": ""})["answer"]]})
    return builder.add_edge(START, "left").add_edge(START, "right").compile(checkpointer=saver)


def converse(saver: Saver) -> list[object]:
    """Runs a graph through parallel nodes, a subgraph, interrupts and branches. Returns all that a program sees."""
    graph = branching(saver)
    seen: list[object] = []
    for turn, durability in enumerate(["async", "sync", "exit"]):
        graph.invoke({"steps": [f"turn {turn}"]}, at(), durability=durability)
        seen.append(graph.get_state(at()).next)
        seen.append(graph.invoke(Command(resume=f"yes {turn}"), at(), durability=durability))
    history = list(graph.get_state_history(at()))
    for earlier in (history[2], history[-1]):
        seen.append(graph.get_state(graph.update_state(earlier.config, None, as_node="__copy__")).values)
    for name in ("one", "other"):
        graph.update_state(history[2].config, {"steps": [name]}, as_node="left")
    return [*seen, *((state.values, state.next) for state in graph.get_state_history(at()))]


@pytest.mark.anyio
async def test_the_public_suite_passes_with_a_token(token_url: str) -> None:
    async def create() -> AsyncGenerator[Saver, None]:
        with Starcite(token_url, token(600)) as starcite:
            yield StarciteSaver(starcite, prefix=unique())

    report = await validate(checkpointer_test(name="StarciteSaver")(create))
    assert [failure for result in report.results.values() for failure in result.failures] == []
    assert report.passed_all_base()
    assert report.results["copy_thread"].passed


def test_a_graph_behaves_as_in_memory_although_the_leader_is_killed(cluster: list[Server]) -> None:
    with losing_leader(cluster, append=12) as url, Starcite(url) as starcite:
        assert converse(StarciteSaver(starcite)) == converse(InMemorySaver())


def test_a_user_copies_and_deletes_only_their_own_threads(token_url: str) -> None:
    prefix = unique()
    with (
        Starcite(token_url, user_token(token_url, "ann")) as ann,
        Starcite(token_url, user_token(token_url, "bob")) as bob,
    ):
        own, other = StarciteSaver(ann, prefix=prefix, ttl_seconds=3_600), StarciteSaver(bob, prefix=prefix)
        converse(own)
        assert list(other.list(None)) == []
        with pytest.raises(StarciteError, match="forbidden_session"):
            other.delete_thread("thread")
        checkpoints = [found.checkpoint for found in own.list(None)]
        own.copy_thread("thread", "copy")
        with pytest.raises(ValueError, match="'copy' exists"):
            own.copy_thread("thread", "copy")
        own.delete_thread("thread")
        assert [found.checkpoint for found in own.list(None)] == checkpoints
        left = {(one["metadata"]["thread_id"], "expires_at" in one) for one in ann.list(metadata={"store": prefix})}
        assert left == {("copy", True)}


@pytest.mark.parametrize("seed", range(3))
def test_events_in_any_order_read_as_in_memory(saver: StarciteSaver, seed: int) -> None:
    dice, memory = random.Random(seed), InMemorySaver()
    # Each call comes up to ten checkpoints early or late.
    calls = sorted((n + dice.uniform(0, 10), f"{n:02}", kind) for n in range(20) for kind in ("put", "a", "__error__"))
    for _, id, kind in [*calls, *dice.sample(calls, 10)]:
        value, task = str(dice.random()), dice.choice("xy")
        for one in (saver, memory):
            if kind == "put":
                put(one, id, None, {"a": value}, ["a"])
            else:
                one.put_writes(at(id), [(kind, value)], task)
        assert saver.get_tuple(at()) == memory.get_tuple(at())
        assert saver.get_tuple(at(id)) == memory.get_tuple(at(id))
    assert list(saver.list(at())) == list(memory.list(at()))


def test_the_newest_checkpoint_takes_three_small_reads(gateway: Gateway) -> None:
    with Starcite(gateway.url) as starcite:
        saver = StarciteSaver(starcite, prefix=unique())
        for n in range(1, 31):
            saver.put_writes(at(f"{n:02}"), [("step", n)], "task")
            put(saver, f"{n:02}", f"{n - 1:02}", {"old": "kept", "step": str(n)}, ["step"])
        gateway.requests.clear()
        newest = saver.get_tuple(at())
        assert saver.get_tuple(at(namespace="new subgraph")) is None
    assert newest is not None
    assert newest.checkpoint["channel_values"] == {"old": "kept", "step": "30"}
    assert newest.pending_writes == [("task", "step", 30)]
    assert [query.get("last") or query["limit"] for _, query, _ in gateway.requests] == ["4", "1", "1", "4"]


@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_checkpoint_is_whole_after_a_concurrent_deletion(
    shared_server: Server, gateway: Gateway, is_recreated: bool
) -> None:
    with Starcite(gateway.url) as slow, Starcite(shared_server.url) as direct:
        prefix = unique()
        saver, other = StarciteSaver(slow, prefix=prefix), StarciteSaver(direct, prefix=prefix)

        def delete(path: str, query: object) -> None:
            if path.endswith("/append"):
                gateway.before = lambda path, query: None
                other.delete_thread("thread")
                if is_recreated:
                    other.put_writes(at("2"), [("a", 1)], "task")

        put(saver, "1", None, {"a": "kept"}, ["a"])
        gateway.before = delete
        put(saver, "2", "1", {"a": "kept"}, [])
        assert [found.checkpoint["channel_values"] for found in other.list(at())] == [{"a": "kept"}]


def chat(saver: Saver) -> Any:
    builder = StateGraph(State).add_node("reply", lambda state: {"steps": ["reply"]})
    return builder.add_edge(START, "reply").compile(saver)


def stored(saver: Saver, thread: str = "thread") -> CheckpointTuple:
    found = saver.get_tuple(at(thread=thread))
    assert found is not None
    return found


def test_a_thread_with_three_photos_takes_further_turns(saver: StarciteSaver) -> None:
    notes = [*(letter * 2_100_000 for letter in "abc"), "Thanks"]
    for note in notes:
        state = chat(saver).invoke({"notes": [note]}, at())
    assert state["notes"] == notes
    saver.copy_thread("thread", "copy")
    saver.delete_thread("thread")
    assert chat(saver).get_state(at(thread="copy")).values["notes"] == notes


def test_a_large_state_goes_to_many_branches(saver: StarciteSaver) -> None:
    builder = StateGraph(State).add_node("count", lambda state: {"steps": [len(state["steps"][0])]})
    builder.add_conditional_edges(START, lambda state: [Send("count", state)] * 20)
    graph: Any = builder.compile(saver)
    graph.invoke({"steps": ["x" * 310_000]}, at(), interrupt_before=["count"])
    assert graph.invoke(None, at())["steps"][1:] == [310_000] * 20


def test_only_events_that_exceed_a_request_have_parts(shared_server: Server) -> None:
    with Starcite(shared_server.url) as starcite:
        saver, checkpoint = StarciteSaver(starcite, prefix=(prefix := unique())), empty_checkpoint()
        session = starcite.session(f"{prefix}:thread")
        checkpoint["channel_values"] = {"text": "x" * 5_990_000, "tree": nested(200)}
        saver.put(at(), checkpoint, {}, {})
        assert session.get()["last_seq"] == 2
        assert stored(saver).checkpoint == checkpoint
        metadata: Any = {"step": 1, "note": LARGE}
        saver.put(at(), empty_checkpoint(), metadata, {})
        assert next(saver.list(at(), filter={"step": 1})).metadata == metadata
        session.redact(4)
        with pytest.raises(StarciteError, match="values_missing: event 12 lacks 1 of its parts"):
            saver.get_tuple(at())


@pytest.mark.parametrize("is_deleted", [False, True])
def test_parts_are_whole_after_another_writer(shared_server: Server, gateway: Gateway, is_deleted: bool) -> None:
    with Starcite(gateway.url) as slow, Starcite(shared_server.url) as direct:
        other = StarciteSaver(direct, prefix=(prefix := unique()))

        def interfere(path: str, status: int) -> bool:
            if path.endswith("/append"):
                gateway.after = lambda path, status: True
                if is_deleted:
                    other.delete_thread("thread")
                put(other, "1", None, {}, [])
                direct.session(f"{prefix}:thread").append("langgraph.part", {"id": "other", "text": "{"})
            return True

        put(other, "1", None, {}, [])
        gateway.after = interfere
        StarciteSaver(slow, prefix=prefix).put_writes(at("1"), [("a", LARGE)], "task")
        assert stored(other).pending_writes == [("task", "a", LARGE)]


def test_writes_that_arrive_during_a_scan_are_kept(gateway: Gateway) -> None:
    with Starcite(gateway.url) as starcite:
        saver = StarciteSaver(starcite, prefix=unique())
        put(saver, "1", None, {}, [])
        saver.put_writes(at("2"), [("a", 1)], "a")
        end_next_scan_at(gateway, 1)
        put(saver, "2", "1", {}, [])
        for task in "bcd":
            saver.put_writes(at("2"), [("a", 1)], task)
        assert stored(saver).pending_writes == [(task, "a", 1) for task in "abcd"]


def test_a_checkpoint_ignores_changes_during_its_requests(gateway: Gateway) -> None:
    with Starcite(gateway.url) as starcite:
        saver, checkpoint = StarciteSaver(starcite, prefix=unique(), ttl_seconds=600), empty_checkpoint()
        steps, data = ["planned"], bytearray(b"a")
        checkpoint.update(
            {"channel_values": {"steps": steps, "data": data}, "channel_versions": {"steps": 1, "data": 1}}
        )

        def change(path: str, query: object) -> None:
            steps.append("charged")
            data.clear()

        gateway.before = change
        saver.put(at("0"), checkpoint, {}, {"steps": 1})
        assert stored(saver).checkpoint["channel_values"] == {"steps": ["planned"], "data": b"a"}


def test_async_calls_ignore_changes_by_the_next_task(saver: StarciteSaver) -> None:
    steps, checkpoint = ["planned"], empty_checkpoint()
    checkpoint["channel_values"] = {"steps": steps}

    async def change() -> None:
        steps.append("charged")

    async def main() -> None:
        writes = saver.aput_writes(at(checkpoint["id"]), [("steps", steps)], "task")
        await asyncio.gather(saver.aput(at(), checkpoint, {}, {}), writes, change())

    asyncio.run(main())
    assert stored(saver).checkpoint["channel_values"] == {"steps": ["planned"]}
    assert stored(saver).pending_writes == [("task", "steps", ["planned"])]


def test_async_graphs_call_the_overrides_of_a_subclass(shared_server: Server) -> None:
    calls = set()

    class Watching(StarciteSaver):
        def put(self, *arguments: Any, **options: Any) -> RunnableConfig:
            calls.add("put")
            return super().put(*arguments, **options)

        def put_writes(self, *arguments: Any, **options: Any) -> None:
            calls.add("put_writes")
            super().put_writes(*arguments, **options)

    with Starcite(shared_server.url) as starcite:
        asyncio.run(chat(Watching(starcite, prefix=unique())).ainvoke({"steps": []}, at()))
    assert calls == {"put", "put_writes"}


def test_async_calls_need_no_thread_of_the_graph(saver: StarciteSaver) -> None:
    async def main() -> None:
        loop, release = asyncio.get_running_loop(), threading.Event()
        loop.set_default_executor(ThreadPoolExecutor(1))
        node = loop.run_in_executor(None, release.wait, 60)
        config = await saver.aput(at(), empty_checkpoint(), {}, {})
        await saver.aput_writes(config, [("a", 1)], "task")
        assert [one async for one in saver.alist(at())] == [await saver.aget_tuple(config)]
        await saver.aget_delta_channel_history(config=config, channels=["a"])
        await saver.acopy_thread("thread", "copy")
        await saver.adelete_thread("copy")
        release.set()
        assert await node

    asyncio.run(main())


def test_one_saver_serves_several_loops_and_children(saver: StarciteSaver) -> None:
    put(saver, "1", None, {}, [])
    in_loops_and_children(lambda n: saver.aput_writes(at("1"), [("a", n)], str(n)))
    assert stored(saver).pending_writes == [(str(n), "a", n) for n in range(5)]


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_ttl_applies_from_the_next_step(shared_server: Server, is_interrupted: bool) -> None:
    def step(ttl: int | None) -> None:
        saver = StarciteSaver(starcite, prefix=prefix, ttl_seconds=ttl)
        if is_interrupted:
            saver.put_writes(at("1"), [("__interrupt__", "Sure?")], "task")
        else:
            chat(saver).invoke({"steps": []}, at())

    prefix = unique()
    with Starcite(shared_server.url) as starcite:
        check_ttl(shared_server.url, f"{prefix}:thread", step)


def test_a_ttl_yields_to_a_concurrent_fixed_expiry(shared_server: Server, gateway: Gateway) -> None:
    with Starcite(gateway.url) as slow, Starcite(shared_server.url) as direct:
        session, fixed = direct.create(f"{(prefix := unique())}:thread"), "2090-01-01T00:00:00.000000Z"
        gateway.before = lambda *_: (
            "ttl_seconds" in (gateway.requests[-1][2] or {}) and session.update(expires_at=fixed)
        )
        put(StarciteSaver(slow, prefix=prefix, ttl_seconds=600), "1", None, {}, [])
        assert session.get()["expires_at"] == fixed


def test_a_refused_ttl_does_not_fail_the_step(token_url: str, caplog: pytest.LogCaptureFixture) -> None:
    with (
        Starcite(token_url, user_token(token_url, "ann")) as full,
        Starcite(token_url, user_token(token_url, "ann", "read append")) as limited,
    ):
        session = full.create(f"{(prefix := unique())}:thread")
        graph = chat(StarciteSaver(limited, prefix=prefix, ttl_seconds=600))
        graph.invoke({"steps": []}, at())
        assert graph.get_state(at()).values["steps"] == ["reply"]
        assert ttl_of(session) is None
    assert caplog.text.count("forbidden_scope") == 1


def test_a_thread_that_was_moved_as_in_the_guide_continues(saver: StarciteSaver) -> None:
    memory, guide = InMemorySaver(), dict[str, Any]()
    exec(example("move_thread.py", ""), guide)
    converse(memory)
    branching(memory).invoke({"steps": ["interrupted"]}, at())
    guide["move"]("thread", memory, saver)
    assert list(saver.list(at())) == list(memory.list(at()))

    def resume(one: Saver) -> list[object]:
        graph = branching(one)
        seen = [graph.invoke(Command(resume="yes"), at())]
        # A branch from before a delta channel's first write makes LangGraph request a first version.
        early = list(graph.get_state_history(at()))[-2].config
        seen.append(graph.invoke({"steps": ["again"]}, early)["notes"])
        graph.update_state(early, {"steps": ["branch"]}, as_node="right")
        return [*seen, graph.invoke({"steps": ["last"]}, at())["notes"], graph.invoke(Command(resume="yes"), at())]

    assert resume(saver) == resume(memory)


def test_a_long_chat_of_the_guide_is_smaller_than_its_copies(shared_server: Server) -> None:
    prose = "".join(page.read_text("utf-8") for page in sorted(TOOLS.parent.glob("docs/*/*.md")))[:300_000]
    thread, guide = unique(), dict[str, Any]()
    exec(example("graph.py", shared_server.url).replace('"1"', repr(thread)), guide)
    for text in (prose, "And then?", "And then?"):
        state = guide["graph"].invoke({"messages": [text]}, at(thread=thread))
    assert state["messages"][2].content == prose
    with Starcite(shared_server.url) as starcite:
        page = starcite.session(f"langgraph:{thread}").events()
        assert page["next_cursor"] is None
        assert len(json.dumps(page)) < 8 * len(prose), "two copies in each turn, and two of the input"
        assert stored(StarciteSaver(starcite), thread).checkpoint["channel_values"]["messages"] == state["messages"]


def test_a_thread_of_version_0_3_0_continues(shared_server: Server) -> None:
    restore(shared_server.url, "langgraph", f"{(prefix := unique())}:thread")
    with Starcite(shared_server.url) as starcite:
        state = chat(StarciteSaver(starcite, prefix=prefix, compress=True)).invoke({"notes": ["new"]}, at())
    assert state == {"steps": ["reply", "reply"], "notes": ["old", "new"]}


def test_mistakes_are_named(saver: StarciteSaver) -> None:
    with pytest.raises(TypeError, match="needs a Starcite"):
        StarciteSaver(AsyncStarcite("http://127.0.0.1:4000"))  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="thread_id"):
        saver.get_tuple({})
    with pytest.raises(ValueError, match="checkpoint_id"):
        saver.put_writes(at(), [], "task")
    with pytest.raises(ValueError, match="zero-padded counter"):
        saver.get_next_version("9")


def test_the_example_of_the_guide_continues_its_thread(
    shared_server: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    for _ in range(2):
        exec(example("graph.py", shared_server.url), {})
    assert capsys.readouterr().out == "Message 1\nMessage 3\n"


def test_the_function_of_the_guide_gives_threads_and_their_copies_an_owner(shared_server: Server) -> None:
    guide, ann, bob = dict[str, Any](), unique(), unique()
    exec(example("owners.py", shared_server.url), guide)
    for namespace in ("", "subgraph"):
        guide["saver"].put_writes(at("1", f"{ann}/1", namespace), [("channel", 1)], "task")
    guide["saver"].copy_thread(f"{ann}/1", f"{bob}/1")
    with Starcite(shared_server.url) as starcite:
        assert [len([*starcite.list(owner={"type": "user", "id": id})]) for id in (ann, bob)] == [2, 2]
        unknown: Any = {}
        with pytest.raises(TypeError, match="`owner` returned None for 'thread'"):
            StarciteSaver(starcite, prefix=unique(), owner=unknown.get).put_writes(at("1"), [], "task")


def test_a_saver_neither_lists_nor_resumes_the_thread_of_another_owner(token_url: str) -> None:
    with Starcite(token_url, token(600)) as starcite:
        saver = partial(StarciteSaver, starcite, prefix=unique())
        saver(owner=ANN).put(at(), empty_checkpoint(), {}, {})
        calls: list[Callable[[StarciteSaver], object]] = [
            lambda other: other.get_tuple(at()),
            lambda other: [*other.list(at())],
            lambda other: other.put(at(), empty_checkpoint(), {}, {}),
            lambda other: other.put_writes(at("1"), [], "task"),
            lambda other: other.get_delta_channel_history(config=at(), channels=["channel"]),
            lambda other: other.copy_thread("thread", "copy"),
            lambda other: other.delete_thread("thread"),
        ]
        for other in (saver(owner=BOB), saver(owner=lambda _: BOB)):
            assert [*other.list(None)] == []
            for call in calls:
                with pytest.raises(StarciteError, match="wrong_owner"):
                    call(other)
        for own in (saver(owner=ANN), saver(owner=BOB, accepted_owners=[ANN])):
            assert [*own.list(None)] == [own.get_tuple(at())]
