"""Understands the parts of an answer, which may be a provider's chunks."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

#: The types of chunks whose `delta` is a piece of the answer.
ANSWER_DELTAS = {
    # OpenAI's Responses and Realtime
    "response.output_text.delta",
    "response.text.delta",
    "response.refusal.delta",
    "response.output_audio_transcript.delta",
    "response.audio_transcript.delta",
    "response.audio.transcript.delta",
    # AG-UI
    "TEXT_MESSAGE_CONTENT",
}
#: The types of chunks whose text is no answer.
NOT_ANSWER = re.compile(
    # Any provider's reasoning, and its calls of tools
    r"reasoning|thinking|thought|(^|[._-])(tool|function)|^input_json$"
    # OpenAI's built-in tools, its sound, and its repetition of each whole text
    r"|^response\.(\w+_call|(output_)?audio\.delta$|(.+\.)?done$)",
    re.IGNORECASE,
)
#: The types of chunks that only frame an answer. An application's own parts may have them too.
STRUCTURAL = {
    type
    for line in (
        # OpenAI
        "response.created response.queued response.in_progress response.completed response.incomplete",
        "response.failed response.output_item.added response.content_part.added",
        "response.output_text.annotation.added",
        # Anthropic
        "message_start message_delta message_stop content_block_start content_block_delta",
        "content_block_stop ping signature citation",
        # The AI SDK
        "start start-step finish finish-step abort error source source-url source-document file raw",
        "text-start text-end message-metadata",
        # AG-UI
        "RUN_STARTED RUN_FINISHED RUN_ERROR STEP_STARTED STEP_FINISHED TEXT_MESSAGE_START",
        "TEXT_MESSAGE_END STATE_SNAPSHOT STATE_DELTA MESSAGES_SNAPSHOT",
    )
    for type in line.split()
}
#: The members of Bedrock's events.
BEDROCK_EVENTS = {"messageStart", "contentBlockStart", "contentBlockStop", "messageStop"}


def answer_text(part: Mapping[str, Any], path: str) -> str | None:
    """The text that a part adds to its answer; `None` if the part has an unknown form. `path` leads to the text in a
    part of the application's own form."""
    type = _text(part, "type") or ""
    if type in ANSWER_DELTAS:
        return _text(part, "delta", path)
    if type == "content_block_delta" and _at(part, "delta.type") == "text_delta":
        return _text(part, "delta.text")
    if type == "text-delta":
        return _text(part, "text", "delta", "textDelta", path)
    # Anthropic's helper for Python repeats each delta with a snapshot.
    if type == "text" and "snapshot" in part:
        return ""
    if part.get("thought") is True or NOT_ANSWER.search(type):
        return ""
    if isinstance(part.get("candidates"), list):
        return _text_of_blocks(_at(_first(part["candidates"]), "content.parts"))
    if (own := _text(part, path)) is not None:
        return own
    # An application names the AI SDK's data parts itself.
    if type in STRUCTURAL or (type.startswith("data-") and "data" in part):
        return ""

    # Mistral's SDK wraps each chunk.
    if isinstance(choices := part.get("choices", _at(part, "data.choices")), list):
        return _text_of_choice(_first(choices))
    if "contentBlockDelta" in part:
        return _text(part, "contentBlockDelta.delta.text") or ""
    is_blank = not part or BEDROCK_EVENTS & part.keys() or _at(part, "metadata.usage") is not None
    return "" if is_blank else None


def failure_of(part: Mapping[str, Any]) -> str | None:
    """The cause, if this chunk reports a failure within its stream."""
    if part.get("type") not in ("error", "response.failed"):
        return None
    return _text(part, "error.message", "error", "response.error.message", "message", "errorText", "type")


def _text_of_choice(choice: object) -> str | None:
    """A chunk of Chat Completions."""
    if choice is None:
        return ""
    if _at(choice, "delta") is None:
        return _text(choice, "text")
    content = _at(choice, "delta.content") or _at(choice, "delta.refusal") or ""
    if isinstance(content, list):
        return _text_of_blocks(content)
    return content if isinstance(content, str) else None


def _text_of_blocks(blocks: object) -> str:
    """The parts of Gemini, or the blocks of Mistral."""
    if not isinstance(blocks, list):
        return ""
    return "".join(_text(block, "text") or "" for block in blocks if not _at(block, "thought"))


def _first(alternatives: list[object]) -> object:
    """A model can write several alternatives at once."""
    return next((one for one in alternatives if not _at(one, "index")), None)


def _text(value: object, *paths: str) -> str | None:
    """The string at the first path that leads to one."""
    return next((text for path in paths if isinstance(text := _at(value, path), str)), None)


def _at(value: Any, path: str) -> object:
    try:
        for name in path.split("."):
            value = value[int(name) if isinstance(value, list) else name]
    except (LookupError, TypeError, ValueError):
        return None
    return value
