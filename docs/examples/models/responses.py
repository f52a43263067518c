"""Streams an answer from OpenAI's Responses API into a session."""

from collections.abc import Iterable, Iterator
from typing import Any

from openai import OpenAI
from openai.types.responses import ResponseStreamEvent
from starcite import Starcite


def texts(stream: Iterable[ResponseStreamEvent]) -> Iterator[str]:
    for event in stream:
        if event.type == "response.output_text.delta":
            yield event.delta
        # OpenAI reports a failure within the stream as an event.
        elif event.type == "response.failed":
            raise RuntimeError(event.response.error)
        elif event.type == "error":
            raise RuntimeError(event.message)


chat = Starcite("http://127.0.0.1:4000").open("ses_sky")
chat.append("message", {"text": "Why is the sky blue?"})
history: list[Any] = chat.turns()
with chat.run() as run, OpenAI().responses.create(model="gpt-6-luna", input=history, stream=True) as stream:
    run.pipe(texts(stream))
