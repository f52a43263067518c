"""Understands the parts of an answer, which may be a provider's chunks."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

#: The types of chunks that carry no answer, although some have a text.
NOT_ANSWER = re.compile(
    # Any provider's reasoning, and its calls of tools
    r"reasoning|thinking|thought|(^|[._-])(tool|function)"
    # OpenAI's Responses, which repeat the whole text at their end
    r"|^response\."
    # Anthropic
    r"|^(message_|content_block_)|^(ping|signature|citation|input_json)$"
    # The AI SDK
    r"|^(start|finish|abort|error|source|file|raw|data|text-start|text-end|message-metadata)(-|$)"
)
#: The members of Bedrock's events.
BEDROCK_EVENTS = {"messageStart", "contentBlockStart", "contentBlockStop", "messageStop"}


def answer_text(part: Mapping[str, Any], path: str) -> str | None:
    """The text that a part adds to its answer; `None` if the part has an unknown form. `path` leads to the text in a
    part of the application's own form."""
    type = part.get("type")
    if type in ("response.output_text.delta", "response.refusal.delta"):
        return _text(part, "delta")
    if type == "content_block_delta" and _at(part, "delta.type") == "text_delta":
        return _text(part, "delta.text")
    if type == "text-delta":
        return _text(part, "text", "delta", "textDelta", path)
    # Anthropic's helper for Python repeats each delta with a snapshot.
    if type == "text" and "snapshot" in part:
        return ""
    if part.get("thought") is True or (isinstance(type, str) and NOT_ANSWER.search(type)):
        return ""
    if isinstance(part.get("candidates"), list):
        return _text_of_blocks(_at(_first(part["candidates"]), "content.parts"))
    if (own := _text(part, path)) is not None:
        return own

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
