"""Copies a LangGraph thread to another saver. In TypeScript, use `list`, `put` and `putWrites` in the same way."""

from itertools import groupby
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import BaseCheckpointSaver


def move(thread_id: str, old: BaseCheckpointSaver[Any], new: BaseCheckpointSaver[Any]) -> None:
    for one in reversed([*old.list({"configurable": {"thread_id": thread_id}})]):
        first: RunnableConfig = {"configurable": {**one.config["configurable"], "checkpoint_id": None}}
        versions = one.checkpoint["channel_versions"]
        config = new.put(one.parent_config or first, one.checkpoint, one.metadata, versions)
        for n, (task, writes) in enumerate(groupby(one.pending_writes or [], lambda write: write[0])):
            new.put_writes(config, [write[1:] for write in writes], task, f"{n:06}")  # The path keeps the order.
