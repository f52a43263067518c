"""Turns the events of a session into a model's history. Nothing here does IO."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple, TypedDict

from ._chunks import answer_text
from ._core import StarciteError, is_run_event, session_path
from ._joins import first_seq
from ._text import from_utf16, utf16
from .types import Event


class ChatTurn(TypedDict):
    """A question or an answer, in the form that OpenAI and Anthropic accept."""

    role: Literal["user", "assistant"]
    content: str


class _PlacedTurn(NamedTuple):
    seq: int
    #: An answer can have the seq of a question, and then follows it.
    is_answer: bool
    content: object
    #: The first part of an answer in which no text was found.
    unknown_seq: int | None = None


class _OpenAnswer:
    """An answer whose beginning has not been read yet."""

    def __init__(self) -> None:
        self.texts_newest_first: list[str] = []
        #: The seq of the oldest token so far.
        self.first_seq = 0
        #: The seq of the last question that the answer's own run stored before that token.
        self.question_seq: int | None = None
        #: The seq of the oldest part of an unknown form.
        self.unknown_seq: int | None = None


class History:
    """Collects the newest `last` turns from pages that the caller reads backwards."""

    def __init__(self, session_id: str, last: int | None, question_type: str, answer_type: str, join: str) -> None:
        if last is not None and (type(last) is not int or last < 1):
            raise ValueError(f"`last` must be a positive integer or None, not {last!r}")
        self._session_id = session_id
        self._last = last
        self._question_type = question_type
        self._answer_type = answer_type
        self._join = join
        self._turns: list[_PlacedTurn] = []
        #: By their run, which is `None` for tokens outside any run.
        self._open: dict[int | None, _OpenAnswer] = {}

    def prepend(self, events: Sequence[Event]) -> None:
        """Takes the events that precede all earlier ones."""
        for event in reversed(events):
            run = event.get("metadata", {}).get("starcite_run")
            if event["type"] == self._question_type:
                self._add_question(event, run)
            elif event["type"] == self._answer_type:
                self._add_token(event, run)
            elif event["type"] == "run.started" and is_run_event(event):
                # Runs do not overlap, so no open answer has tokens before this event.
                for other in [*self._open]:
                    self._close(other, event["seq"] if other == run else None)

    def is_complete(self) -> bool:
        """Whether older events cannot change the result."""
        if self._last is None:
            return False
        # An open answer's place is unknown, but not after its oldest token.
        known_after = max((answer.first_seq for answer in self._open.values()), default=0)
        return sum(known_after < turn.seq for turn in self._until_last_question()) >= self._last

    def finish(self) -> list[ChatTurn]:
        for run in [*self._open]:
            self._close(run)
        turns = self._until_last_question()
        if self._last is not None:
            turns = turns[-self._last :]

        # Providers require the first message to come from the user.
        first = next((index for index, turn in enumerate(turns) if not turn.is_answer), len(turns))
        return [self._checked(turn) for turn in turns[first:]]

    def _add_question(self, event: Event, run: int | None) -> None:
        self._close(None)
        self._turns.append(_PlacedTurn(event["seq"], is_answer=False, content=event["payload"].get("text")))
        answer = self._open.get(run)
        if answer is not None and answer.question_seq is None:
            answer.question_seq = event["seq"]

    def _add_token(self, event: Event, run: int | None) -> None:
        text = answer_text(event["payload"], self._join)
        if text == "":
            return
        answer = self._open.setdefault(run, _OpenAnswer())
        if text is None:
            answer.unknown_seq = first_seq(event)
        else:
            answer.texts_newest_first.append(text)
        answer.first_seq = first_seq(event)
        answer.question_seq = None

    def _close(self, run: int | None, started_seq: int | None = None) -> None:
        answer = self._open.pop(run, None)
        if answer is None:
            return
        text = from_utf16(utf16("".join(reversed(answer.texts_newest_first))))
        seq = answer.first_seq if started_seq is None else answer.question_seq or started_seq
        if text.strip():
            self._turns.append(_PlacedTurn(seq, is_answer=True, content=text))
        elif answer.unknown_seq is not None:
            self._turns.append(_PlacedTurn(seq, is_answer=True, content=None, unknown_seq=answer.unknown_seq))

    def _until_last_question(self) -> list[_PlacedTurn]:
        turns = sorted(self._turns, key=lambda turn: (turn.seq, turn.is_answer))
        while turns and turns[-1].is_answer:
            turns.pop()
        return turns

    def _checked(self, turn: _PlacedTurn) -> ChatTurn:
        if not isinstance(turn.content, str):
            text = f"the question at seq {turn.seq} has no string in `payload.text`"
            if turn.is_answer:
                text = f"the answer at seq {turn.unknown_seq} has no text at `{self._join}`: name its path in `join`"
            raise StarciteError(f"GET {session_path(self._session_id, 'events')}", "invalid_event", text)
        return {"role": "assistant" if turn.is_answer else "user", "content": turn.content}
