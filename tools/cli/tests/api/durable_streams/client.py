"""Writes to some streams with the official client, and reads each with another, until all messages came."""

import sys
import threading
import time

from durable_streams import DurableStream, stream

URL, COUNT = sys.argv[1], int(sys.argv[2])
WRONG: list[str] = []


def write(name: int, live: str) -> None:
    """Appends to a stream while a reader follows it."""
    url = f"{URL}/{name}"
    handle = DurableStream.create(url, content_type="application/json")
    seen: list[int] = []

    def read() -> None:
        offset = "-1"
        # This client ends with its connection, which a server ends after a minute.
        while len(seen) < COUNT:
            with stream(url, offset=offset, live=live) as response:
                for item in response.iter_json():
                    seen.append(item["n"])
                    if len(seen) == COUNT:
                        return
                offset = response.offset

    reader = threading.Thread(target=read, daemon=True)
    reader.start()
    for number in range(COUNT):
        handle.append({"n": number})
        time.sleep(0.005)
    reader.join(120)
    if seen != list(range(COUNT)):
        WRONG.append(f"{name}: {len(seen)} messages")


WRITERS = [
    threading.Thread(target=write, args=(name, live))
    for name, live in enumerate(["sse", "long-poll", "sse", "long-poll"])
]
for writer in WRITERS:
    writer.start()
for writer in WRITERS:
    writer.join()
print(WRONG or "done")
