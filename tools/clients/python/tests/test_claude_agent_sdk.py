"""The session store for the Claude Agent SDK."""

from __future__ import annotations

import asyncio
import json
import sys
import uuid
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import claude_agent_sdk
import pytest
from claude_agent_sdk import SessionKey
from claude_agent_sdk.testing import run_session_store_conformance
from conftest import Server
from frameworks import check_ttl, example, in_loops_and_children, losing_leader, nested, restore, unique, user_token
from issuer import token
from test_owners import ANN, BOB

from starcite import AsyncStarcite, StarciteError
from starcite.claude_agent_sdk import ENTRY, PART, StarciteSessionStore

pytestmark = pytest.mark.anyio
KEY: SessionKey = {"project_key": "project", "session_id": "session"}


@pytest.fixture
async def store(shared_server: Server) -> AsyncIterator[StarciteSessionStore]:
    async with AsyncStarcite(shared_server.url) as starcite:
        yield StarciteSessionStore(starcite, prefix=unique(), ttl_seconds=3_600)


def entry(**members: object) -> Any:
    return {"type": "user", **members}


async def test_the_public_suite_passes_with_a_token(token_url: str) -> None:
    async with AsyncStarcite(token_url, token(600)) as starcite:
        await run_session_store_conformance(lambda: StarciteSessionStore(starcite, prefix=unique()))


async def test_a_user_reaches_only_their_own_transcripts(token_url: str) -> None:
    prefix = unique()
    async with (
        AsyncStarcite(token_url, user_token(token_url, "ann")) as ann,
        AsyncStarcite(token_url, user_token(token_url, "bob")) as bob,
    ):
        own, other = StarciteSessionStore(ann, prefix=prefix), StarciteSessionStore(bob, prefix=prefix)
        await own.append(KEY, [entry(n=1)])
        assert await own.load(KEY) == [entry(n=1)]
        assert await other.list_sessions("project") == []
        with pytest.raises(StarciteError, match="forbidden_session"):
            await other.load(KEY)


async def test_a_replay_repeats_only_entries_without_a_uuid(store: StarciteSessionStore) -> None:
    entries = [entry(uuid=str(n)) for n in range(1_200)]
    await store.append(KEY, [*entries, entry(title="a")])
    await store.append(KEY, [entry(uuid="0", changed=True), *entries, entry(title="a")])
    assert await store.load(KEY) == [*entries, entry(title="a"), entry(title="a")]
    assert "expires_at" in await store.session(KEY).get()


async def test_an_entry_can_be_larger_than_a_request(store: StarciteSessionStore) -> None:
    entries = [entry(text="\ud83d"), entry(text='é"😀' * 500_000), entry(n=2)]
    await store.append(KEY, entries)
    await store.session(KEY).append(PART, {"id": "interrupted", "text": "{", "is_last": False})
    assert await store.load(KEY) == entries


async def test_concurrent_calls_keep_their_order(store: StarciteSessionStore) -> None:
    await asyncio.gather(*(store.append(KEY, [entry(n=n)]) for n in range(20)))
    assert await store.load(KEY) == [entry(n=n) for n in range(20)]


async def test_keys_with_separators_stay_apart(store: StarciteSessionStore) -> None:
    keys: list[SessionKey] = [
        {"project_key": "a:b", "session_id": "c"},
        {"project_key": "a", "session_id": "b:c"},
        {"project_key": "a", "session_id": "b", "subpath": "c"},
    ]
    for n, key in enumerate(keys):
        await store.append(key, [entry(n=n)])
    assert [await store.load(key) for key in keys] == [[entry(n=n)] for n in range(3)]
    await store.session(keys[1]).fork()
    assert [listed["session_id"] for listed in await store.list_sessions("a")] == ["b:c"]


async def test_a_killed_leader_loses_and_doubles_nothing(cluster: list[Server]) -> None:
    with losing_leader(cluster, append=3) as url:
        async with AsyncStarcite(url) as starcite:
            store = StarciteSessionStore(starcite)
            for n in range(0, 12, 2):
                await store.append(KEY, [entry(n=n), entry(n=n + 1)])
            assert await store.load(KEY) == [entry(n=n) for n in range(12)]


async def test_only_an_entry_that_is_too_deep_has_parts(store: StarciteSessionStore) -> None:
    entries = [entry(tree=nested(levels)) for levels in (60, 61, 500)]
    await store.append(KEY, entries)
    assert await store.load(KEY) == entries
    assert [event["type"] for event in (await store.session(KEY).events())["events"]] == [ENTRY, PART, PART]


@pytest.mark.parametrize(
    "links",
    [
        [("old", None), ("question", "old"), ("summary", None), ("question", "summary"), ("answer", "question")],
        [("summary", None), ("question", "summary"), ("other", "summary"), ("question", "summary")],
    ],
)
async def test_rewritten_entries_read_as_in_the_local_file(
    store: StarciteSessionStore, links: list[tuple[str, str | None]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CLAUDE_CONFIG_DIR", str(tmp_path))
    id, directory = str(uuid.uuid4()), str(tmp_path)
    file = tmp_path / "projects" / claude_agent_sdk.project_key_for_directory(directory) / f"{id}.jsonl"
    file.parent.mkdir(parents=True)
    entries = (entry(uuid=name, parentUuid=parent, n=n) for n, (name, parent) in enumerate(links))
    file.write_text("".join(json.dumps(one) + "\n" for one in entries))
    local = claude_agent_sdk.get_session_messages(id, directory=directory)
    assert [message.uuid for message in local[:2]] == ["summary", "question"]
    for _ in range(2):
        await claude_agent_sdk.import_session_to_store(id, store, directory=directory)
        assert await claude_agent_sdk.get_session_messages_from_store(store, id, directory=directory) == local


def test_a_ttl_applies_from_the_next_entry(shared_server: Server) -> None:
    async def write(ttl: int | None) -> None:
        async with AsyncStarcite(shared_server.url) as starcite:
            await StarciteSessionStore(starcite, prefix=prefix, ttl_seconds=ttl).append(KEY, [entry()])

    prefix = unique()
    check_ttl(shared_server.url, f"{prefix}:project:session", lambda ttl: asyncio.run(write(ttl)))


def test_one_store_serves_several_loops_and_children(shared_server: Server) -> None:
    store = StarciteSessionStore(AsyncStarcite(shared_server.url), prefix=unique())

    async def write(n: int) -> None:
        await asyncio.gather(*(store.append(KEY, [entry(n=2 * n + more)]) for more in (0, 1)))

    in_loops_and_children(write)
    assert asyncio.run(store.load(KEY)) == [entry(n=n) for n in range(10)]


async def test_a_transcript_of_version_0_3_0_continues(shared_server: Server, store: StarciteSessionStore) -> None:
    restore(shared_server.url, "claude", store.session(KEY).id)
    await store.append(KEY, [entry(uuid="2")])
    assert await store.load(KEY) == [entry(uuid="1", text="old"), entry(title="a"), entry(uuid="2")]


def test_the_example_of_the_guide_resumes_a_session(
    shared_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    program = tmp_path / "claude"
    program.write_text(f"#!{sys.executable}\n" + Path(__file__).with_name("claude_code.py").read_text())
    program.chmod(0o755)
    options = partial(claude_agent_sdk.ClaudeAgentOptions, cli_path=program)
    monkeypatch.setattr(claude_agent_sdk, "ClaudeAgentOptions", options)
    monkeypatch.setenv("CLAUDE_CONFIG_DIR", str(tmp_path / "config"))
    monkeypatch.setenv("CLAUDE_AGENT_SDK_SKIP_VERSION_CHECK", "1")
    monkeypatch.chdir(tmp_path)
    for prompt in ("One.", "Two."):
        monkeypatch.setattr(sys, "argv", ["agent.py", prompt])
        exec(example("claude_agent.py", shared_server.url), {})
    assert capsys.readouterr().out == "One.\nOne. Two.\n"


async def test_transcripts_get_their_owner(shared_server: Server) -> None:
    ann: Any = {"type": "user", "id": unique()}

    async def find(key: Any) -> Any:
        return {"type": "user", "id": key["project_key"]}

    async with AsyncStarcite(shared_server.url) as starcite:
        for owner in (ann, find):
            store = StarciteSessionStore(starcite, prefix=unique(), owner=owner)
            await store.append({"project_key": ann["id"], "session_id": "1"}, [entry()])
        assert len([one async for one in starcite.list(owner=ann)]) == 2


async def test_a_store_neither_lists_nor_resumes_the_transcript_of_another_owner(token_url: str) -> None:
    async with AsyncStarcite(token_url, token(600)) as starcite:
        store = partial(StarciteSessionStore, starcite, prefix=unique())
        key: Any = {"project_key": "p", "session_id": "1"}
        await store(owner=ANN).append(key, [entry()])
        for other in (store(owner=BOB), store(owner=lambda _: BOB)):
            assert await other.list_sessions("p") == []
            for call in (other.load(key), other.append(key, [entry()]), other.delete(key)):
                with pytest.raises(StarciteError, match="wrong_owner"):
                    await call
        for own in (store(owner=ANN), store(owner=BOB, accepted_owners=[ANN])):
            assert (len(await own.list_sessions("p")), len(await own.load(key) or [])) == (1, 1)
        with pytest.raises(TypeError, match="`owner` must be"):
            store(owner=None)  # type: ignore[arg-type]
