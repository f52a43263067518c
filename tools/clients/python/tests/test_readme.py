"""The examples of the README run as they stand there."""

from __future__ import annotations

import asyncio
import contextlib
import re
import threading
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from conftest import Server

from starcite import Starcite, StarciteError

README = (Path(__file__).parent.parent / "README.md").read_text()


async def model() -> AsyncIterator[str]:
    yield "It is "
    yield "the air."


def test_examples_run(shared_server: Server, capsys: pytest.CaptureFixture[str]) -> None:
    first, second = re.findall(r"```python\n(.+?)```", README, re.DOTALL)
    names: dict[str, Any] = {}

    def close() -> None:
        """Ends the loop that follows the session, once its run is over."""
        chat = Starcite(shared_server.url).session("ses_1")
        while True:
            time.sleep(0.1)
            with contextlib.suppress(StarciteError):
                if chat.events(types=["run.ended"])["events"]:
                    chat.close()
                    return

    threading.Thread(target=close).start()
    exec(first.replace("http://127.0.0.1:4000", shared_server.url), names)
    assert capsys.readouterr().out == "Why is the sky blue?\nBlue light scatters most.\n"
    names["chat"].delete()
    exec(second.replace("http://127.0.0.1:4000", shared_server.url), names)
    threading.Thread(target=close).start()
    asyncio.run(names["main"](model()))
    assert capsys.readouterr().out.replace("\n", "") == "It is the air."
