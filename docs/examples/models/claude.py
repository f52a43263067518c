"""Streams an answer from Anthropic's Messages API into a session."""

from typing import Any

from anthropic import Anthropic
from starcite import Starcite

chat = Starcite("http://127.0.0.1:4000").open("ses_sky")
chat.append("message", {"text": "Why is the sky blue?"})
history: list[Any] = chat.turns()
with (
    chat.run() as run,
    Anthropic().messages.stream(model="claude-haiku-5-5", max_tokens=4096, messages=history) as stream,
):
    run.pipe(stream.text_stream)
