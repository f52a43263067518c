"""Reads each event of a session once, and derives an agent's next step from those that it trusts."""

import json
from dataclasses import dataclass
from typing import Any, NamedTuple

from starcite import AsyncSession, is_run_event
from starcite.types import Event, Session

from team import MEMBERS

TYPES = ["message", "approval", "step", "task", "tool.result", "run.*", "events.redacted"]


@dataclass
class Call:
    """A tool call without a result. Its seq identifies it, because a model can reuse a `call_id`."""

    seq: int
    id: str
    name: str
    arguments: str
    is_approved: bool | None = None
    task: str | None = None


class Next(NamedTuple):
    calls: list[Call]  # The calls that wait for no approval.
    input: list[Any]  # The model's input.
    seen: int  # The seq of the last event that the input covers.
    answer: str
    is_halted: bool  # After a stop or a failure, and at first, the agent waits for a message.
    has_work: bool


class History:
    def __init__(self, session: AsyncSession, record: Session, agent: str, senders: list[str]) -> None:
        """`senders` are the actors whose messages the agent answers."""
        self.session, self.agent, self._senders, self._record = session, agent, senders, record
        self._events: list[Event] = []
        self._cursor = 0
        #: The redactions up to this seq had happened before the first event was read.
        self._redacted_until = record["last_seq"]

    async def next(self) -> Next:
        """Reads the new events, and returns what is left to do."""
        while True:
            page = await self.session.events(cursor=self._cursor, created_at=self._record["created_at"], types=TYPES)
            if any(it["type"] == "events.redacted" and it["seq"] > self._redacted_until for it in page["events"]):
                # The model must not see the erased text again.
                self._events, self._cursor, self._redacted_until = [], 0, page["last_seq"]
                continue
            self._events += filter(self._trusts, page["events"])
            self._cursor = page["next_cursor"] or page["last_seq"]
            if page["next_cursor"] is None:
                return plan(self._events)

    def _trusts(self, event: Event) -> bool:
        """Every writer can append every type, but the server sets `actor`."""
        type, actor = event["type"], event.get("actor")
        is_inherited = event["seq"] <= self._record.get("forked_from", {"seq": 0})["seq"]
        if type == "message":
            return actor in self._senders
        if type == "approval":
            return actor in MEMBERS and not is_inherited
        if type == "task" and is_inherited:
            return False
        return is_run_event(event) if type.startswith("run.") else actor == f"agent:{self.agent}"


def plan(events: list[Event]) -> Next:
    items: list[Any] = []
    open_calls: dict[int, Call] = {}
    unseen: list[Event] = []
    is_halted, has_results, answer = True, False, ""

    def finish(call: Call, output: str) -> None:
        nonlocal has_results
        items.append({"type": "function_call_output", "call_id": call.id, "output": output})
        del open_calls[call.seq]
        has_results = True

    for event in events:
        type, seq, payload = event["type"], event["seq"], event["payload"]
        call = open_calls.get(payload["call"]) if isinstance(payload.get("call"), int) else None
        if type == "message":
            unseen.append(event)
            is_halted = False
        elif type == "step":
            seen = event["refs"]["seen"]
            items += [*(to_item(message) for message in unseen if message["seq"] <= seen), payload]
            unseen = [message for message in unseen if message["seq"] > seen]
            has_results = False
            if payload["type"] == "function_call":
                open_calls[seq] = Call(seq, payload["call_id"], payload["name"], payload["arguments"])
            if payload["type"] == "message":
                answer = "".join(part.get("text", "") for part in payload["content"])
        elif type == "run.stop_requested" or (type == "run.ended" and payload["status"] == "failed"):
            for call in [*open_calls.values()]:
                finish(call, "The call was interrupted, and may have taken effect.")
            is_halted = True
        elif call and type == "approval" and call.is_approved is None:
            call.is_approved = payload.get("isApproved") is True
        elif call and type == "task":
            call.task = payload["session"]
        elif call and type == "tool.result":
            finish(call, payload["text"])

    calls = [call for call in open_calls.values() if call.name != "deploy" or call.is_approved is not None]
    needs_model = not open_calls and (has_results or bool(unseen))
    has_work = not is_halted and (bool(calls) or needs_model)
    return Next(calls, [*items, *map(to_item, unseen)], events[-1]["seq"] if events else 0, answer, is_halted, has_work)


def to_item(message: Event) -> dict[str, str]:
    text = json.dumps(message["payload"].get("text"), ensure_ascii=False)
    return {"role": "user", "content": f"{message['actor']}: {text}"}
