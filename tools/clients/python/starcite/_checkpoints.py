"""The events that hold the checkpoints of one LangGraph namespace, and a reader that begins at their end.

LangGraph orders checkpoints by id, and the log can have another order: a task's writes can arrive before their
checkpoint, and two processes can write at once. Each checkpoint event therefore tells readers where to stop. Its
`newest` is the greatest id of a checkpoint so far, and all events with that id or a greater one come after its `floor`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from ._async import PAGE_EVENTS_MAX
from ._core import StarciteError, scanned_seq, session_path
from ._parts import REFERENCE, Assembly, fits, split
from ._stores import batches, ignoring
from ._sync import Session
from .types import BatchEvent, Event

#: The changed values of a checkpoint directly precede it, in an event that readers skip until they need it.
VALUES, CHECKPOINT, WRITES = "langgraph.values", "langgraph.checkpoint", "langgraph.writes"
PART = "langgraph.part"
#: The members that readers need without the parts of an event.
KEPT = {
    VALUES: (),
    CHECKPOINT: ("id", "parent_id", "versions", "newest", "floor", "changed", "unchanged"),
    WRITES: ("id",),
}
#: Usually enough for the newest checkpoint and its writes. Each further page is four times as long.
FIRST_PAGE_EVENTS = 4


class Append:
    """Events that the server stores together, and the parts of those that exceed a request."""

    def __init__(self, events: list[BatchEvent]) -> None:
        self._events = [*events]
        self._parts: list[BatchEvent] = []
        for place, event in enumerate(events):
            if fits(*self._events):
                break
            parts, self._events[place] = split(event, PART, KEPT[event["type"]])
            self._parts += parts

    def send(self, session: Session, after_seq: int = 0) -> bool:
        """Returns false if the session was replaced since it had `after_seq`, or between two requests."""
        created_at = session.get()["created_at"] if self._parts else None
        seqs = [session.append_batch(batch)[0]["seq"] for batch in [*batches(self._parts), self._events]]
        return after_seq < seqs[0] and (created_at is None or created_at == session.get()["created_at"])


class CheckpointReader:
    """Reads one incarnation of a session backwards, only as far as its caller needs."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._created_at: str | None = None
        self._page_events = FIRST_PAGE_EVENTS
        #: The events from this seq on were read.
        self._before: int | None = None
        #: All events with this id or a greater one were read. It is empty at the start of the session.
        self._complete_from: str | None = None
        #: `floor` and `newest` of the checkpoints whose floor the reader has not reached.
        self._floors: list[tuple[int, str]] = []
        self._checkpoints: dict[str, Event] = {}
        self._writes: dict[str, list[Event]] = {}
        self._first_seqs: dict[str, int] = {}
        self._values: dict[int, dict[str, Any]] = {}
        self.last_seq = 0

    def newest_first(self) -> Iterator[Event]:
        """The checkpoints, from the greatest id to the least."""
        yielded: set[str] = set()
        while True:
            for id in sorted(filter(self._is_complete, self._checkpoints.keys() - yielded), reverse=True):
                yielded.add(id)
                yield self._checkpoints[id]
            if self._complete_from == "":
                return
            self._read_page()

    def find(self, id: str | None) -> Event | None:
        """The checkpoint with this id, or else the newest."""
        if not id:
            return next(self.newest_first(), None)
        while not self._is_complete(id):
            self._read_page()
        return self._checkpoints.get(id)

    def bounds(self, id: str) -> dict[str, Any]:
        """`newest` and `floor` for a new checkpoint with this id."""
        stored = self.find(None)
        newest = max(id, stored["payload"]["id"]) if stored else id
        seqs = [seq - 1 for other, seq in self._first_seqs.items() if other >= newest]
        return {"newest": newest, "floor": min(seqs, default=self.last_seq)}

    def writes(self, checkpoint: Event) -> list[dict[str, Any]]:
        """The pending writes of a checkpoint, in the order in which LangGraph applies them."""
        kept: dict[tuple[str, int], dict[str, Any]] = {}
        # After a deletion between its requests, a writer sends the same parts again. Only its last event is whole.
        events = {
            event["payload"].get(REFERENCE, {}).get("id", event["seq"]): event
            for event in reversed(self._writes.get(checkpoint["payload"]["id"], []))
        }
        for task in map(self.payload, events.values()):
            for write in task["writes"]:
                key = (task["task_id"], write["index"])
                # The first result of a task counts, but its last error or interrupt.
                if write["index"] < 0 or key not in kept:
                    kept[key] = {**write, "task_id": task["task_id"], "task_path": task["task_path"]}
        return sorted(kept.values(), key=lambda write: (write["task_path"], write["task_id"], write["index"]))

    def values(self, checkpoint: Event, channels: set[str] | None = None) -> dict[str, Any]:
        """The serialized values of a checkpoint's channels, or of some."""
        seqs = {name: seq for name, seq in value_seqs(checkpoint).items() if channels is None or name in channels}
        # The next checkpoint of a list shares most of these events.
        self._values = {seq: self._values.get(seq) or self._read_values(seq) for seq in set(seqs.values())}
        return {name: self._values[seq][name] for name, seq in seqs.items()}

    def payload(self, event: Event) -> dict[str, Any]:
        """The whole payload, also of an event that has parts."""
        assembly = Assembly(self._session.id, event, PART)
        while query := assembly.next_query():
            assembly.add(self._session.events(created_at=self._created_at, **query))
        return assembly.payload()

    def _read_values(self, seq: int) -> dict[str, Any]:
        events = self._session.events(cursor=seq - 1, limit=1, created_at=self._created_at)["events"]
        if not events or events[0]["type"] != VALUES:
            text = f"a checkpoint needs the values in event {seq}, which is not of type {VALUES}"
            raise StarciteError(f"GET {session_path(self._session.id, 'events')}", "values_missing", text)
        return self.payload(events[0])

    def _is_complete(self, id: str) -> bool:
        return self._complete_from is not None and id >= self._complete_from

    def _read_page(self) -> None:
        types, count = [CHECKPOINT, WRITES], self._page_events
        self._page_events = min(4 * count, PAGE_EVENTS_MAX)
        if self._before is None:
            page = None
            with ignoring("session_not_found"):
                page = self._session.events(last=count, types=types)
            if page is None:
                self._complete_from = ""
                return
            self._created_at, self.last_seq = page["created_at"], scanned_seq(page)
        else:
            page = self._session.events(before=self._before, limit=count, types=types, created_at=self._created_at)
        for event in reversed(page["events"]):
            payload = event["payload"]
            self._first_seqs[payload["id"]] = event["seq"]
            if event["type"] == WRITES:
                self._writes.setdefault(payload["id"], []).append(event)
            else:
                self._checkpoints.setdefault(payload["id"], event)
                self._floors.append((payload["floor"], payload["newest"]))
        before = self._before = page["previous_cursor"]
        if before is None:
            self._complete_from = ""
            return
        reached = [newest for floor, newest in self._floors if before <= floor + 1]
        self._floors = [(floor, newest) for floor, newest in self._floors if before > floor + 1]
        self._complete_from = min(filter(None, [*reached, self._complete_from]), default=None)


def value_seqs(checkpoint: Event) -> dict[str, int]:
    """For each channel that has a value, the seq of the event that holds it."""
    payload = checkpoint["payload"]
    return {**payload["unchanged"], **dict.fromkeys(payload["changed"], checkpoint["seq"] - 1)}
