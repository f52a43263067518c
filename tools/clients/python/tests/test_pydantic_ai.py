"""The conversation store for Pydantic AI, which has no public suite. Its store in memory is the reference."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial

import pytest
from conftest import Server
from frameworks import (
    check_ttl,
    end_next_scan_at,
    example,
    in_loops_and_children,
    losing_leader,
    nested,
    restore,
    unique,
    user_token,
)
from gateway import Gateway
from issuer import token
from pydantic_ai import Agent, BinaryContent, DeferredToolRequests, UserError, models
from pydantic_ai.conversation import Conversation
from pydantic_ai.conversation_store import ConversationConflict, ConversationStore, InMemoryConversationStore
from pydantic_ai.messages import ModelMessage, ModelRequest, ToolReturnPart, UserPromptPart
from test_owners import ANN, BOB

from starcite import AsyncStarcite, Starcite, StarciteError
from starcite.pydantic_ai import DELETED, ENTRY, PART, StarciteConversationStore

pytestmark = pytest.mark.anyio
models.ALLOW_MODEL_REQUESTS = False


@pytest.fixture
async def store(shared_server: Server) -> AsyncIterator[StarciteConversationStore]:
    async with AsyncStarcite(shared_server.url) as starcite:
        yield StarciteConversationStore(starcite, prefix=unique(), ttl_seconds=3_600)


def message(text: str) -> ModelMessage:
    return ModelRequest(parts=[UserPromptPart(text)])


def texts(conversation: Conversation | None) -> list[object]:
    return [getattr(one.parts[0], "content", None) for one in conversation.messages] if conversation else []


async def say(store: ConversationStore, id: str, *said: str, scope: str | None = None) -> None:
    conversation = await store.load(id) or Conversation(conversation_id=id)
    conversation.messages += map(message, said)
    await store.save(conversation, scope=scope)


async def act(store: ConversationStore, seed: int) -> list[object]:
    """Performs one random operation, and returns all that a program can see afterwards."""
    dice = random.Random(seed)
    id, other, scope = dice.choice("abc"), dice.choice("abc"), dice.choice([None, None, "ann", "[bob]"])
    record, kind = await store.read_record(id), dice.randrange(10)
    seen: list[object] = []
    try:
        if kind < 4:
            await say(store, id, f"{seed}?", f"{seed}!", scope=scope)
        elif kind == 4:
            await store.branch(id, at=dice.randrange(3), expected_revision=record.revision if record else None)
        elif kind == 5 and record and record.branches:
            await store.branch(id, from_entry=record.branches[0], expected_revision=record.revision)
        elif kind < 8:
            await store.fork(id, at=dice.choice([None, 0, 1]), new_conversation_id=other, scope=scope)
        elif kind == 8:
            await store.update(id, title=str(seed), metadata={"seed": seed}, expected_title=None)
        else:
            await store.delete(id, scope=scope)
    except UserError as error:
        seen.append(str(error))
    for listed in await store.list_conversations(scope=scope, limit=dice.choice([None, 0, 1, 2])):
        seen.append((listed.conversation_id, listed.scope, listed.title, listed.metadata, len(listed.branches)))
    return [*seen, texts(await store.load(id)), texts(await store.load(other, limit=3))]


async def test_random_operations_behave_as_in_memory_with_a_token(token_url: str) -> None:
    async with AsyncStarcite(token_url, token(600)) as starcite:
        store, memory = StarciteConversationStore(starcite, prefix=unique()), InMemoryConversationStore()
        for seed in range(120):
            assert await act(store, seed) == await act(memory, seed), seed


async def test_a_killed_leader_loses_and_doubles_nothing(cluster: list[Server]) -> None:
    with losing_leader(cluster, append=3) as url:
        async with AsyncStarcite(url) as starcite:
            store = StarciteConversationStore(starcite)
            for n in range(6):
                await say(store, "chat", str(n))
            assert texts(await store.load("chat")) == list("012345")
            assert (await store.session("chat").get())["last_seq"] == 12


async def test_a_paused_run_continues_with_its_files(store: StarciteConversationStore) -> None:
    agent = Agent("test", output_type=[str, DeferredToolRequests])

    @agent.tool_plain(requires_approval=True)
    def pay() -> str:
        return "paid"

    paused = await agent.run(["Pay this.", BinaryContent(b"\xff\x00", media_type="application/pdf")])
    await store.save(paused)
    loaded = await store.load(paused.conversation.conversation_id)
    assert loaded is not None
    assert loaded == paused.conversation
    assert loaded.deferred_tool_requests is not None
    approvals = loaded.deferred_tool_requests.build_results(approve_all=True)
    assert (await agent.run(conversation=loaded, deferred_tool_results=approvals)).output == '{"pay":"paid"}'


async def test_one_of_racing_saves_wins(store: StarciteConversationStore) -> None:
    racers = [Conversation(conversation_id="chat", messages=[message(str(n))]) for n in range(4)]
    saves = (store.save(racer, scope=str(n)) for n, racer in enumerate(racers))
    results = await asyncio.gather(*saves, return_exceptions=True)
    (winner,) = (str(n) for n, result in enumerate(results) if not isinstance(result, ConversationConflict))
    assert texts(await store.load("chat")) == [winner]
    assert [str(n) for n in range(4) if await store.list_conversations(scope=str(n))] == [winner]


async def test_titles_and_runs_do_not_disturb_a_save(store: StarciteConversationStore) -> None:
    await say(store, "chat", "one")
    record = await store.read_record("chat")
    assert record is not None
    await store.update("chat", title="Title")
    async with store.session("chat").run() as run:
        await store.write_record(replace(record, revision="next"), expected_revision=record.revision)
        await run.append("token", {"text": "two"})
    assert await store.list_conversations() == [replace(record, revision="next", title="Title")]
    assert "expires_at" in await store.session("chat").get()


async def test_a_long_history_is_forked_without_the_rest(store: StarciteConversationStore) -> None:
    said = [str(n) for n in range(1_100)]
    await say(store, "chat", *said, "secret")
    await store.fork("chat", at=1_100, new_conversation_id="fork")
    await store.delete("chat")
    assert texts(await store.load("fork")) == said
    assert "secret" not in str(await store.session("fork").events(last=1, types=ENTRY))


async def test_a_save_stops_a_concurrent_deletion(shared_server: Server, gateway: Gateway) -> None:
    async with AsyncStarcite(gateway.url) as slow, AsyncStarcite(shared_server.url) as direct:
        prefix, loop = unique(), asyncio.get_running_loop()
        store, other = StarciteConversationStore(slow, prefix=prefix), StarciteConversationStore(direct, prefix=prefix)
        await say(other, "chat", "one")
        (record,) = await other.list_conversations()

        def save(path: str, query: object) -> None:
            if path.endswith("/append"):
                asyncio.run_coroutine_threadsafe(say(other, "chat", "two"), loop).result()

        gateway.before = save
        with pytest.raises(ConversationConflict):
            await store.delete_record("chat", expected_revision=record.revision)
        assert texts(await other.load("chat")) == ["one", "two"]


async def test_the_next_writer_finishes_an_interrupted_deletion(store: StarciteConversationStore) -> None:
    for id in ("saved", "deleted"):
        await say(store, id, "old")
        await store.session(id).append(DELETED, {})
        assert await store.load(id) is None
    await say(store, "saved", "new")
    assert "old" not in str(await store.session("saved").events())
    await store.delete("deleted")
    with pytest.raises(StarciteError, match="session_not_found"):
        await store.session("deleted").get()


async def test_a_token_without_the_scope_deletes_nothing(token_url: str) -> None:
    prefix = unique()
    async with (
        AsyncStarcite(token_url, user_token(token_url, "ann", "create read append")) as limited,
        AsyncStarcite(token_url, user_token(token_url, "ann")) as full,
    ):
        store, other = StarciteConversationStore(limited, prefix=prefix), StarciteConversationStore(full, prefix=prefix)
        for _ in range(2):
            await say(store, "chat", "one", scope="ann")
            with pytest.raises(StarciteError, match="forbidden_scope"):
                await store.delete("chat")
            assert texts(await store.load("chat")) == ["one"]
            await other.delete("chat")
            assert await store.load("chat") is None


async def test_a_message_can_be_larger_than_a_request(store: StarciteConversationStore) -> None:
    await say(store, "fits", "語" * 2_660_000)
    assert (await store.session("fits").get())["last_seq"] == 2
    photos = [BinaryContent(bytes([255 - n]) * 2_100_000, media_type="application/pdf") for n in range(3)]
    await store.save(Conversation(conversation_id="chat", messages=[ModelRequest(parts=[UserPromptPart(photos)])]))
    await say(store, "chat", "Thanks")
    assert texts(await store.load("chat")) == [photos, "Thanks"]


@pytest.mark.parametrize("levels", [57, 58, 70, 230])
async def test_messages_and_records_can_be_deep(store: StarciteConversationStore, levels: int) -> None:
    tree, file = nested(levels), BinaryContent(b"\xff\x00", media_type="application/pdf")
    request = ModelRequest(parts=[ToolReturnPart("page", tree, "call"), UserPromptPart([file])])
    await store.save(Conversation(conversation_id="chat", messages=[request]))
    await store.update("chat", metadata=tree)
    assert [record.metadata for record in await store.list_conversations()] == [tree]
    assert bool((await store.session("chat").events(types=PART))["events"]) == (levels > 57)
    await store.fork("chat", new_conversation_id="fork")
    await store.delete("chat")
    fork = await store.load("fork")
    assert fork is not None
    assert fork.messages[0].parts == request.parts


async def test_other_events_do_not_make_a_save_repeat_its_parts(shared_server: Server, gateway: Gateway) -> None:
    async with AsyncStarcite(gateway.url) as slow:
        store, tokens = StarciteConversationStore(slow, prefix=unique()), ["a", "b", "c"]
        request = ModelRequest(parts=[ToolReturnPart("page", nested(70), "call")])
        with Starcite(shared_server.url) as direct:
            session = direct.session(store.session("chat").id)
            gateway.before = lambda path, _: path.endswith("/append") and tokens and session.append(tokens.pop(), {})
            await store.save(Conversation(conversation_id="chat", messages=[request]))
            assert len(session.events(types=PART)["events"]) == 1
        assert texts(await store.load("chat")) == [nested(70)]


async def test_a_save_that_arrives_during_a_scan_is_not_overwritten(gateway: Gateway) -> None:
    async with AsyncStarcite(gateway.url) as starcite:
        store = StarciteConversationStore(starcite, prefix=unique())
        await say(store, "chat", "one")
        (record,) = await store.list_conversations()
        await say(store, "chat", "two")
        end_next_scan_at(gateway, 2)
        with pytest.raises(ConversationConflict):
            await store.write_record(replace(record, revision="next"), expected_revision=record.revision)
        assert texts(await store.load("chat")) == ["one", "two"]


def test_a_ttl_applies_from_the_next_change(shared_server: Server) -> None:
    async def write(ttl: int | None) -> None:
        async with AsyncStarcite(shared_server.url) as starcite:
            await say(StarciteConversationStore(starcite, prefix=prefix, ttl_seconds=ttl), "chat", "Hello")

    prefix = unique()
    check_ttl(shared_server.url, f"{prefix}:chat", lambda ttl: asyncio.run(write(ttl)))


def test_one_store_serves_several_loops_and_children(shared_server: Server) -> None:
    store = StarciteConversationStore(AsyncStarcite(shared_server.url), prefix=unique())
    in_loops_and_children(lambda n: say(store, "chat", str(n)))
    assert texts(asyncio.run(store.load("chat"))) == list("01234")


async def test_a_conversation_of_version_0_3_0_continues(
    shared_server: Server, store: StarciteConversationStore
) -> None:
    restore(shared_server.url, "pydantic-ai", store.session("chat").id)
    await say(store, "chat", "new")
    assert texts(await store.load("chat")) == ["old", "new"]


def test_the_example_of_the_guide_continues_its_conversation(
    shared_server: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    for _ in range(2):
        exec(example("conversation.py", shared_server.url), {})
    assert capsys.readouterr().out == "2 messages\n4 messages\n"


async def test_a_conversation_gets_its_owner(shared_server: Server) -> None:
    async with AsyncStarcite(shared_server.url) as starcite:
        store = StarciteConversationStore(starcite, prefix=unique(), owner=lambda id: {"type": "user", "id": id})
        await store.save(await Agent("test").run("Hello", conversation=Conversation(conversation_id="ann")))
        assert (await store.session("ann").get())["creator_principal"]["id"] == "ann"


async def test_a_store_neither_lists_nor_resumes_the_conversation_of_another_owner(token_url: str) -> None:
    async with AsyncStarcite(token_url, token(600)) as starcite:
        store = partial(StarciteConversationStore, starcite, prefix=unique())
        result = await Agent("test").run("Hello", conversation=Conversation(conversation_id="chat"))
        await store(owner=ANN).save(result)
        for other in (store(owner=BOB), store(owner=lambda _: BOB)):
            assert await other.read_records() == []
            for call in (other.read_record("chat"), other.save(result), other.delete("chat")):
                with pytest.raises(StarciteError, match="wrong_owner"):
                    await call
        for own in (store(owner=ANN), store(owner=BOB, accepted_owners=[ANN])):
            assert await own.read_records() == [await own.read_record("chat")]
