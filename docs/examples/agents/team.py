"""The application's team, and the clients with which its backend acts for members and agents."""

import os

from starcite import AsyncSession, AsyncStarcite
from starcite.types import Owner, Principal, TokenRequest

URL = "http://127.0.0.1:4000"
backend = AsyncStarcite(URL, os.environ["STARCITE_TOKEN"])
TEAM: Owner = {"type": "service", "id": "team/42"}
#: Your application keeps this list.
MEMBERS = ["user:ann", "user:bob"]


def as_member(id: str) -> AsyncStarcite:
    principal: Principal = {"tenant_id": "acme", "type": "user", "id": id}
    scopes = ["session:read", "session:post", "session:stop"]
    return connect({"principal": principal, "owner_principal_ids": [TEAM["id"]], "scopes": scopes})


def as_agent(id: str, session: AsyncSession) -> AsyncStarcite:
    principal: Principal = {"tenant_id": "acme", "type": "agent", "id": id}
    return connect({"principal": principal, "session_ids": [session.id], "scopes": ["session:read", "session:append"]})


def connect(wanted: TokenRequest) -> AsyncStarcite:
    async def token() -> str:
        return (await backend.issue_token(**wanted))["token"]

    return AsyncStarcite(URL, token)
