"""Gives each LangGraph thread to its user."""

from starcite import Starcite
from starcite.langgraph import StarciteSaver
from starcite.types import Owner


def owner(thread_id: str) -> Owner:
    return {"type": "user", "id": thread_id.partition("/")[0]}


saver = StarciteSaver(Starcite("http://127.0.0.1:4000"), owner=owner)
