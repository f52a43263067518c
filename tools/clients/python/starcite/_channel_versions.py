"""Versions of LangGraph's channels. Ours are integers, and a thread that was copied from another saver has strings."""

from __future__ import annotations

import secrets
from typing import Any

from langgraph.checkpoint.base import ChannelVersions, Checkpoint

#: Greater than the empty string, which stands for no version, and less than each string that begins with a counter.
FIRST_STRING = "0" * 32


class _First(int):
    """A channel's first version, which is also comparable with strings.

    LangGraph requests it without naming the thread, also when it branches a thread whose versions are strings."""

    def __lt__(self, other: Any) -> bool:
        return other > FIRST_STRING if isinstance(other, str) else super().__lt__(other)

    def __le__(self, other: Any) -> bool:
        return other >= FIRST_STRING if isinstance(other, str) else super().__le__(other)

    def __gt__(self, other: Any) -> bool:
        return other < FIRST_STRING if isinstance(other, str) else super().__gt__(other)

    def __ge__(self, other: Any) -> bool:
        return other <= FIRST_STRING if isinstance(other, str) else super().__ge__(other)


def next_version(current: str | float | None) -> str | float:
    if not isinstance(current, str):
        return _First(1) if current is None else current + 1
    counter = current.partition(".")[0]
    if counter.isdecimal():
        # Other savers need different versions in two branches, and the thread may move back to one of them.
        following = f"{int(counter) + 1:0{len(counter)}}.{secrets.randbelow(10**16):016}"
        if current < following:
            return following
    raise ValueError(f"the channel version {current!r} must be a number, or begin with a zero-padded counter")


def with_plain_versions(checkpoint: Checkpoint) -> Checkpoint:
    """A copy in which each first version has the type of the thread's other versions."""
    has_strings = any(isinstance(version, str) for version in checkpoint["channel_versions"].values())
    first: str | int = FIRST_STRING if has_strings else 1

    def plain(versions: ChannelVersions) -> ChannelVersions:
        return {name: first if isinstance(version, _First) else version for name, version in versions.items()}

    copy: Checkpoint = {**checkpoint, "channel_versions": plain(checkpoint["channel_versions"])}
    if "versions_seen" in checkpoint:
        copy["versions_seen"] = {node: plain(seen) for node, seen in checkpoint["versions_seen"].items()}
    return copy
