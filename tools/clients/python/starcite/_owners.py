"""The options `owner` and `accepted_owners` of the stores."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from types import EllipsisType
from typing import Any, Generic, TypeVar, cast

from . import types as t
from ._async import AsyncSession, AsyncStarcite
from ._core import is_owned
from ._stores import ignoring
from ._sync import Session, Starcite

Key = TypeVar("Key")
#: An owner, or a function from a chat's key to its owner. `...` stands for no option, since `None` is a missing user.
OwnerOption = t.Owner | Callable[[Key], t.Owner] | EllipsisType
AsyncOwnerOption = t.Owner | Callable[[Key], t.Owner | Awaitable[t.Owner]] | EllipsisType


class Ownership(Generic[Key]):
    """Keeps a store to its owner's sessions. It remembers no result, since another owner can reuse an id, and a
    function can return another user for each request."""

    def __init__(
        self, starcite: Starcite | AsyncStarcite, option: AsyncOwnerOption[Key], accepted: Sequence[t.Owner]
    ) -> None:
        if not (isinstance(option, Mapping) or callable(option) or (option is ... and not accepted)):
            raise TypeError(f"`owner` must be a dict with `type` and `id`, or a function, not {option!r}")
        self._option = option
        self._compares = option is not ... and starcite._has_token
        self.accepted = accepted
        #: With it, the server omits from a list the sessions that `accepts` would refuse.
        self.filter: dict[str, Any] = {}
        if self._compares and not callable(option) and not accepted:
            self.filter["owner"] = option

    def fields(self, key: Key) -> t.SessionInput:
        """The owner of a chat, as an option of `open`."""
        return self._fields(self._option(key) if callable(self._option) else self._option, key)

    async def async_fields(self, key: Key) -> t.SessionInput:
        owner = self._option(key) if callable(self._option) else self._option
        return self._fields(await owner if isinstance(owner, Awaitable) else owner, key)

    def check(self, session: Session, key: Key) -> bool:
        """Raises `wrong_owner` for another owner's session. Returns false if it has found none."""
        with ignoring("session_not_found"):
            if self._compares:
                session._get_owned(self.fields(key)["owner"], self.accepted)
            return True
        return False

    async def async_check(self, session: AsyncSession, key: Key) -> bool:
        with ignoring("session_not_found"):
            if self._compares:
                await session._get_owned((await self.async_fields(key))["owner"], self.accepted)
            return True
        return False

    def accepts(self, record: t.Session, key: Key) -> bool:
        """Whether a list may show this session."""
        return not self._compares or is_owned(record, self.fields(key)["owner"], *self.accepted)

    async def async_accepts(self, record: t.Session, key: Key) -> bool:
        return not self._compares or is_owned(record, (await self.async_fields(key))["owner"], *self.accepted)

    def _fields(self, owner: object, key: Key) -> t.SessionInput:
        if self._option is ...:
            return {}
        # An owner cannot be added later, and deleting the user's chats would miss this one.
        if not isinstance(owner, Mapping):
            raise TypeError(f"the function `owner` returned {owner!r} for {key!r}, not a dict with `type` and `id`")
        return {"owner": cast(t.Owner, owner)}
