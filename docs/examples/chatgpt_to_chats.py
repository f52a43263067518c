"""Converts a ChatGPT export into the plain form of `starcite import`, as chats for `useChat`.

python3 chatgpt_to_chats.py conversations.json TENANT USER | starcite import
"""

import json
import sys
from pathlib import Path
from typing import Any

Json = dict[str, Any]


def branch(conversation: Json) -> list[Json]:
    """The messages from the root of the tree to the one that ChatGPT showed last."""
    nodes, messages = dict(conversation["mapping"]), []
    node_id = conversation["current_node"]
    while node_id is not None:
        node = nodes.pop(node_id)
        if node.get("message"):
            messages.append(node["message"])
        node_id = node.get("parent")
    return messages[::-1]


def texts(message: Json) -> list[str]:
    """What the user and the assistant said to each other. Calls of tools have another recipient."""
    is_hidden = (message.get("metadata") or {}).get("is_visually_hidden_from_conversation")
    is_for_tool = message.get("recipient", "all") != "all"
    if is_hidden or is_for_tool or message["author"]["role"] not in ("user", "assistant"):
        return []
    # A part is a text, a transcription of speech, or a pointer to a file.
    parts = message["content"].get("parts") or []
    found = (part.get("text") if isinstance(part, dict) else part for part in parts)
    return [text for text in found if text]


def chat(conversation: Json, owner: Json) -> Json:
    events: list[Json] = []
    for message in branch(conversation):
        if parts := [{"type": "text", "text": text} for text in texts(message)]:
            shown = {"id": message["id"], "role": message["author"]["role"], "parts": parts}
            payload = {"position": len(events), "message": shown}
            at = message.get("create_time")
            events.append({"type": "ai.message", "payload": payload, "inserted_at": at})
    return {
        "id": conversation.get("conversation_id") or conversation["id"],
        "owner": owner,
        "title": conversation.get("title"),
        "metadata": {"source": "chatgpt"},
        "archived": conversation.get("is_archived"),
        "created_at": conversation.get("create_time"),
        "events": events,
    }


def main(path: str, tenant: str, user: str) -> int:
    owner, status = {"tenant_id": tenant, "type": "user", "id": user}, 0
    for number, conversation in enumerate(json.loads(Path(path).read_bytes()), 1):
        try:
            print(json.dumps(chat(conversation, owner)))
        except (AttributeError, KeyError, TypeError) as error:
            print(f"conversation {number} is skipped: {error!r}", file=sys.stderr)
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) == 4 else __doc__)
