"""The `owner` option of the stores: an owner, or a function from a chat's key to its owner."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from typing import Callable, TypeVar, Union, cast

from .types import Owner

Key = TypeVar("Key")
OwnerOption = Union[Owner, Callable[[Key], Owner], None]
AsyncOwnerOption = Union[Owner, Callable[[Key], Union[Owner, Awaitable[Owner]]], None]


def owner_of(option: OwnerOption[Key], key: Key) -> Owner | None:
    return _checked(option(key), key) if callable(option) else option


async def async_owner_of(option: AsyncOwnerOption[Key], key: Key) -> Owner | None:
    if not callable(option):
        return option
    owner = option(key)
    return _checked(await owner if isinstance(owner, Awaitable) else owner, key)


def _checked(owner: object, key: object) -> Owner:
    # An owner cannot be added later, and deleting the user's chats would miss this one.
    if not isinstance(owner, Mapping):
        raise TypeError(f"the function `owner` returned {owner!r} for {key!r}, not a dict with `type` and `id`")
    return cast(Owner, owner)
