"""What begins, stops and ends a run: the server's own events, and a fork."""

from __future__ import annotations

import asyncio

from conftest import Server

from starcite import AsyncStarcite, Starcite, is_run_event


def test_only_the_server_ends_a_run(starcite: Starcite) -> None:
    chat = starcite.create()
    with chat.run() as run:
        run.append("token", {"text": "before"})
        answer = chat.answer()
        assert next(answer) == {"text": "before"}
        chat.append("run.ended", {"run": run.id, "status": "done", "first_seq": 3}, metadata={"starcite_run": run.id})
        run.append("run.started", {"text": "own"})
        run.append("token", {"text": "after"})
    assert list(answer) == [{"text": "own"}, {"text": "after"}]
    assert [payload["text"] for payload in chat.answer(4)] == ["before", "own", "after"]
    assert [event["seq"] for event in chat.events()["events"] if is_run_event(event)] == [1, 6]


def test_only_the_server_cancels_the_block_of_a_run(shared_server: Server) -> None:
    async def main() -> None:
        async with AsyncStarcite(shared_server.url) as starcite:
            chat = await starcite.create()
            async with chat.run() as run:
                await chat.append("run.ended", {"run": run.id})
                for writer in (chat, run):
                    await writer.append("run.stop_requested", {"run": run.id})
                # The stop follows these events, so the run has seen them before it.
                stopping = asyncio.ensure_future(chat.stop())
                await asyncio.sleep(30)
            assert await stopping
            page = await chat.events(last=1)
            assert (page["last_seq"], page["events"][0]["payload"]["status"]) == (6, "stopped")

    asyncio.run(main())


def test_a_run_that_a_fork_cuts_has_ended(starcite: Starcite) -> None:
    chat = starcite.create()
    chat.append("message", {"text": "question"})
    with chat.run() as run:
        run.pipe(iter("abc"))
    fork = chat.fork(4)
    cut = [{"text": "a"}, {"text": "b"}]
    assert [list(fork.answer(since)) for since in (None, 0, 1, 3, 4)] == [[], cut, cut, cut, []]
    assert fork.stop() is False
    with fork.run() as run:
        run.pipe(iter("d"))
    assert [list(fork.answer(since)) for since in (3, 4)] == [[*cut, {"text": "d"}], [{"text": "d"}]]
    assert list(fork.fork().answer(4)) == [{"text": "d"}]
