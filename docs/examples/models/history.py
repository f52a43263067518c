"""Reads the last 50 messages in a format that OpenAI, Anthropic and the AI SDK accept."""

from typing import Any

from starcite import Session


def history(chat: Session) -> list[Any]:
    events = chat.events(last=50, types=["message", "token"], join="text")["events"]
    messages = [
        {"role": "user" if event["type"] == "message" else "assistant", "content": event["payload"]["text"]}
        for event in events
    ]
    # Providers require the first message to come from the user.
    while messages and messages[0]["role"] != "user":
        messages.pop(0)
    return messages
