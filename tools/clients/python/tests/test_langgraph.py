"""The checkpointer for LangGraph."""

from __future__ import annotations

import operator
import random
from collections.abc import AsyncGenerator, Iterator
from typing import Annotated, Any, TypedDict

import pytest
from conftest import Server
from frameworks import example, losing_leader, unique, user_token
from gateway import Gateway
from issuer import token
from langchain_core.runnables import RunnableConfig
from langgraph.channels.delta import DeltaChannel
from langgraph.checkpoint.base import BaseCheckpointSaver, empty_checkpoint
from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt

from starcite import AsyncStarcite, Starcite, StarciteError
from starcite.langgraph import StarciteSaver

Saver = BaseCheckpointSaver[Any]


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


def converse(saver: Saver) -> list[object]:
    """Runs a graph through parallel nodes, a subgraph, interrupts and branches. Returns all that a program sees."""
    inner = StateGraph(Question).add_node("ask", lambda state: {"answer": interrupt("Sure?")})
    ask = inner.add_edge(START, "ask").compile()
    builder = StateGraph(State)
    builder.add_node("left", lambda state: {"steps": ["left"], "notes": [str(len(state["steps"]))]})
    builder.add_node("right", lambda state: {"steps": [ask.invoke({"answer": ""})["answer"]]})
    graph: Any = builder.add_edge(START, "left").add_edge(START, "right").compile(checkpointer=saver)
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


def test_mistakes_are_named(saver: StarciteSaver) -> None:
    with pytest.raises(TypeError, match="needs a Starcite"):
        StarciteSaver(AsyncStarcite("http://127.0.0.1:4000"))  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="thread_id"):
        saver.get_tuple({})
    with pytest.raises(ValueError, match="checkpoint_id"):
        saver.put_writes(at(), [], "task")


def test_the_example_of_the_guide_continues_its_thread(
    shared_server: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    for _ in range(2):
        exec(example("langgraph.md", shared_server.url), {})
    assert capsys.readouterr().out == "Message 1\nMessage 3\n"
