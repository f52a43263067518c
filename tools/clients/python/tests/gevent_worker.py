"""Writes and follows answers in greenlets, and prints what the followers have read.

python -m tests.gevent_worker BEFORE_PATCH CA_FILE URL...
"""

from __future__ import annotations

import json
import os
import signal
import sys
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

import gevent  # type: ignore[import-untyped]
from gevent import monkey

if TYPE_CHECKING:
    from starcite import Session, Starcite

before_patch, ca_file, *urls = sys.argv[1:]


def start() -> Starcite:
    if before_patch == "nothing":
        monkey.patch_all()
    from starcite import Starcite, _core

    # Only the watchdog can then end a request to the silent node.
    _core.ANSWER_SECONDS = 600.0
    starcite = Starcite(urls, ca_file=ca_file, stream_uploads=True)
    if before_patch == "request":
        starcite.create()
    if before_patch == "fork" and os.fork():
        sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
    # No timer of gevent would fire in a greenlet that never yields.
    signal.alarm(180)
    if before_patch != "nothing":
        monkey.patch_all()
    return starcite


def model() -> Iterator[str]:
    for n in range(10):
        time.sleep(0.02)
        yield str(n)


def write(chat: Session) -> None:
    with chat.run() as run:
        run.pipe(model())
    chat.close()


def answer(starcite: Starcite) -> str:
    chat = starcite.create()
    writer = gevent.spawn(write, chat)
    text = "".join(event["payload"]["text"] for event in chat.follow(types="token"))
    writer.get()
    return text


def main() -> None:
    starcite = start()
    chat = starcite.create()
    # The test silences the first node now.
    print(flush=True)  # noqa: T201
    input()

    chat.get()
    answers = [gevent.spawn(answer, starcite) for _ in range(3)]
    print(json.dumps([one.get() for one in answers]))  # noqa: T201


if __name__ == "__main__":
    main()
