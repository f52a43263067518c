"""Text that arrives in parts, between which a character may be cut."""

from __future__ import annotations

import codecs
from collections.abc import Mapping
from typing import Any


def utf16(text: str) -> bytes:
    """In this form the two halves of a surrogate pair equal their character."""
    return text.encode("utf-16-le", "surrogatepass")


def from_utf16(units: bytes) -> str:
    """Halves of a surrogate pair become their character. A half that stands alone stays."""
    return units.decode("utf-16-le", "surrogatepass")


class Parts:
    """Turns the parts of a model's stream into payloads, and collects their text."""

    def __init__(self) -> None:
        self._texts: list[str] = []
        self._decoder = codecs.getincrementaldecoder("utf-8")()
        self._byte_count = 0
        self._has_decoded = False

    def payload(self, part: object) -> dict[str, Any] | None:
        """The payload for a text, bytes in UTF-8, a mapping, or a model of pydantic, as the packages of OpenAI and
        Anthropic have them. `None` for an empty part."""
        if isinstance(part, (bytes, bytearray, memoryview)):
            part = self._decode(bytes(part))
        if part is None or part == "":
            return None
        if isinstance(part, str):
            self._texts.append(part)
            return {"text": part}
        if isinstance(part, Mapping):
            return dict(part)
        if hasattr(part, "model_dump"):
            return dict(part.model_dump(mode="json", exclude_unset=True))
        raise TypeError(f"a part of a stream is a text, bytes, a mapping or a model, not {type(part).__name__}")

    def finish(self) -> str:
        """The whole text, once the stream has ended."""
        if self._decoder.getstate()[0]:
            raise ValueError(f"the stream ends within a UTF-8 character, at byte {self._byte_count}")
        return from_utf16(utf16("".join(self._texts)))

    def _decode(self, part: bytes) -> str:
        self._byte_count += len(part)
        try:
            text = self._decoder.decode(part)
        except UnicodeDecodeError as error:
            raise ValueError(f"the stream is not UTF-8 in the part that ends at byte {self._byte_count}") from error
        is_first, self._has_decoded = not self._has_decoded, self._has_decoded or bool(text)
        return text.removeprefix("\N{BYTE ORDER MARK}") if is_first else text
