"""Streams an answer from Anthropic's Messages API into a session."""

from anthropic import Anthropic
from starcite import Starcite

from history import history

chat = Starcite("http://127.0.0.1:4000").open("ses_sky")
chat.append("message", {"text": "Why is the sky blue?"})
with (
    chat.run() as run,
    Anthropic().messages.stream(model="claude-haiku-5-5", max_tokens=4096, messages=history(chat)) as stream,
):
    run.pipe(stream.text_stream)
