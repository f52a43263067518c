"""A chat's backend. Pages send messages here, and read the answers from Starcite."""

import os
from typing import Annotated

from fastapi import BackgroundTasks, Cookie, Depends, FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse, PlainTextResponse
from pydantic import BaseModel
from starcite import AsyncStarcite, StarciteError

from model import model

URL = os.environ.get("STARCITE_URL", "http://127.0.0.1:4000")
backend = AsyncStarcite(URL, os.environ["STARCITE_TOKEN"])
app = FastAPI()


def signed_in(user: Annotated[str | None, Cookie()] = None) -> str:
    """Trusts the name in a cookie, without a password. Replace it with your own sign-in."""
    if not user:
        raise HTTPException(401, "Sign in first")
    return user


User = Annotated[str, Depends(signed_in)]


async def issue(user: str, *scopes: str) -> str:
    issued = await backend.issue_token(principal={"tenant_id": "acme", "id": user, "type": "user"}, scopes=[*scopes])
    return issued["token"]


@app.post("/api/token", response_class=PlainTextResponse)
async def page_token(user: User) -> str:
    return await issue(user, "session:read", "session:stop")


def as_user(user: str) -> AsyncStarcite:
    """A client that reaches only the user's chats, whichever id a request names."""
    return AsyncStarcite(URL, lambda: issue(user, "session:create", "session:read", "session:append"))


class Message(BaseModel):
    id: str
    text: str


@app.post("/api/message", status_code=202)
async def send(message: Message, user: User, tasks: BackgroundTasks) -> None:
    async with as_user(user) as starcite:
        chat = await starcite.open(message.id, title=message.text[:60])
        await chat.append("message", {"text": message.text})
    tasks.add_task(answer, user, message.id)


async def answer(user: str, id: str) -> None:
    try:
        async with as_user(user) as starcite:
            chat = starcite.session(id)
            async with chat.run(takeover=True) as run:
                await run.pipe(model(chat))
    except StarciteError as error:
        # The answer to a newer message has taken over, or the chat was deleted.
        if error.code not in ("run_ended", "session_not_found"):
            raise


@app.exception_handler(StarciteError)
def refuse(_: Request, error: StarciteError) -> JSONResponse:
    # A 401 from Starcite concerns the backend's token, and not the user's sign-in.
    status = error.status if error.status and error.status != 401 else 502
    return JSONResponse({"error": error.code, "message": error.message}, status)
