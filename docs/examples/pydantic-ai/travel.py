"""A Pydantic AI agent that answers the requests of route.ts. It stores nothing."""

import os
import secrets
from typing import Annotated

from fastapi import FastAPI, Header, HTTPException, Request, Response
from pydantic_ai import Agent, DeferredToolRequests
from pydantic_ai.ui.vercel_ai import VercelAIAdapter

from stand_in import model

AUTHORIZATION = f"Bearer {os.environ['AGENT_SECRET']}".encode()
agent = Agent(model, output_type=[str, DeferredToolRequests])
app = FastAPI()


@agent.tool_plain
def weather(city: str) -> str:
    """Gets the weather in a city."""
    return f"It rains in {city}."


@agent.tool_plain(requires_approval=True)
def book(city: str) -> str:
    """Books a hotel in a city."""
    print(f"Booking a hotel in {city}")
    return f"Booked a hotel in {city}."


@app.post("/chat")
async def chat(request: Request, authorization: Annotated[str, Header()] = "") -> Response:
    # The agent trusts the approvals in a request, so only the route may call it.
    if not secrets.compare_digest(authorization.encode(), AUTHORIZATION):
        raise HTTPException(401, "The request lacks AGENT_SECRET")
    return await VercelAIAdapter.dispatch_request(request, agent=agent, sdk_version=7)
