"""Streams an answer from OpenAI's Responses API into a session."""

from openai import OpenAI
from starcite import Starcite

from history import history

chat = Starcite("http://127.0.0.1:4000").open("ses_sky")
chat.append("message", {"text": "Why is the sky blue?"})
with chat.run() as run, OpenAI().responses.create(model="gpt-6-luna", input=history(chat), stream=True) as stream:
    run.pipe(event.delta for event in stream if event.type == "response.output_text.delta")
