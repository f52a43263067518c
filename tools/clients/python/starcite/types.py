"""What the server takes and sends. `generate.py` makes this file of its `/openapi.json`."""

from collections.abc import Mapping
from typing import Any, Literal, NotRequired, TypedDict


class Principal(TypedDict):
    id: str
    tenant_id: str
    type: Literal["user", "agent", "service"]


class Owner(TypedDict):
    id: str
    type: Literal["user", "agent", "service"]
    tenant_id: NotRequired[str | None]


class ActiveRun(TypedDict):
    expires_at: str
    run: int
    seq: int
    started_at: str
    stop: bool
    worker: NotRequired[str]


class ForkOrigin(TypedDict):
    seq: int
    session: str


class Event(TypedDict):
    inserted_at: str
    payload: dict[str, Any]
    seq: int
    type: str
    actor: NotRequired[str]
    encoding: NotRequired[Literal["value", "text", "base64", "json"]]
    first_seq: NotRequired[int]
    idempotency_key: NotRequired[str | None]
    metadata: NotRequired[dict[str, Any]]
    producer_id: NotRequired[str]
    producer_seq: NotRequired[int]
    refs: NotRequired[dict[str, Any]]
    source: NotRequired[str]
    tenant_id: NotRequired[str]


class Session(TypedDict):
    archived: bool
    created_at: str
    creator_principal: Principal
    id: str
    last_seq: int
    metadata: dict[str, Any]
    tenant_id: str
    title: str | None
    updated_at: str
    version: int
    closed: NotRequired[bool]
    content_type: NotRequired[str]
    expires_at: NotRequired[str]
    forked_from: NotRequired[ForkOrigin]
    importing: NotRequired[bool]
    last_event: NotRequired[Event]
    last_event_at: NotRequired[str]
    run: NotRequired[ActiveRun]


class EventPage(TypedDict):
    events: list[Event]
    last_seq: int
    next_cursor: int | None
    previous_cursor: int | None
    created_at: str


class Receipt(TypedDict):
    committed_cursor: int
    cursor: int
    deduped: bool
    last_seq: int
    seq: int


class Deleted(TypedDict):
    deleted_at: str
    id: str


SeqRange = TypedDict("SeqRange", {"from": int, "to": int})


class Redactions(TypedDict):
    created_at: str
    id: str
    ranges: list[SeqRange]
    erased_at: NotRequired[str]
    kept_by: NotRequired[list[str]]
    redacted_at: NotRequired[str]
    waiting_for: NotRequired[list[str]]


class IssuedToken(TypedDict):
    expires_at: int
    expires_in: int
    principal: Principal
    scopes: list[str]
    token: str
    token_type: str


class TokenRequest(TypedDict):
    principal: Principal
    scopes: list[str]
    owner_principal_ids: NotRequired[list[str] | None]
    session_ids: NotRequired[list[str]]
    ttl_seconds: NotRequired[int | None]


class SessionInput(TypedDict, total=False):
    creator_principal: Principal | None
    expires_at: str | None
    metadata: dict[str, Any] | None
    owner: Owner
    title: str | None
    ttl_seconds: int | None


class SessionChange(TypedDict, total=False):
    expected_version: int | None
    expires_at: str | None
    metadata: dict[str, Any]
    remove_metadata: list[str] | None
    title: str | None
    ttl_seconds: int | None


class EventInput(TypedDict, total=False):
    actor: str | None
    metadata: dict[str, Any] | None
    producer_epoch: int | None
    refs: dict[str, Any] | None
    source: str | None


class RunInput(TypedDict, total=False):
    metadata: dict[str, Any] | None
    on_lost: dict[str, Any] | None
    takeover: bool | None
    ttl_seconds: int | None


class BatchEvent(EventInput):
    type: str
    payload: Mapping[str, Any]


class SessionFilters(TypedDict, total=False):
    order: Literal["id", "recent"]
    include: Literal["last_event"]
    archived: Literal["false", "true", "all"]
    forked_from: str
    owner: Owner


class PageParameters(TypedDict, total=False):
    cursor: int
    last: int
    before: int
    limit: int
    join: str
    max_bytes: int
