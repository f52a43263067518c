"""Converts a ChatGPT export into the plain form of `starcite import`, as chats for `useChat`.

python3 chatgpt_to_chats.py conversations*.json TENANT USER | starcite import
"""

import json
import os
import re
import sys
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any

Json = dict[str, Any]

#: What input of an unexpected shape raises.
UNREADABLE = (AttributeError, LookupError, RecursionError, TypeError, ValueError)
#: A citation or a widget: its kind and its arguments, between characters for private use.
MARK = re.compile("( ?)(\ue200[^\ue200\ue201]*\ue201|\u3010[0-9:]+\u2020[^\u3011]*\u3011)")
#: Such characters also surround the passage that a citation supports.
DELIMITER = re.compile("[\ue200-\ue206]")


def cause(error: Exception) -> str:
    if isinstance(error, KeyError):
        return f"the field {error} is missing"
    if isinstance(error, (AttributeError, TypeError)):
        return f"a value has an unexpected type ({error})"
    return str(error.strerror if isinstance(error, OSError) else error)


def path_to(nodes: Json, node_id: Any) -> list[Json]:
    """The messages from the root of the tree to a node."""
    path: Json = {}
    while node_id is not None:
        if node_id in path or node_id not in nodes:
            raise ValueError(f"its node {node_id!r} is missing or is its own ancestor")
        path[node_id] = nodes[node_id].get("message")
        node_id = nodes[node_id].get("parent")
    return [{"id": id, **message} for id, message in reversed(path.items()) if message]


def times(messages: list[Json]) -> list[float]:
    return [message["create_time"] for message in messages if message.get("create_time")]


def branch(nodes: Json, current: Any) -> list[Json]:
    """The messages that ChatGPT showed last, or else the branch with the newest message."""
    if current in nodes or not nodes:
        return path_to(nodes, current)
    parents = {node.get("parent") for node in nodes.values()}
    leaves = [id for id in reversed(nodes) if id not in parents] or [*nodes]
    paths = (path_to(nodes, leaf) for leaf in leaves)
    return max(paths, key=lambda path: (max(times(path), default=0), len(path)))


def without_marks(text: str, metadata: Json, omitted: Counter[str]) -> str:
    """Replaces each mark with the Markdown that the export has for it, or with the name in it."""
    references = metadata.get("content_references") or []
    known = {one.get("matched_text"): one.get("alt") for one in references}

    def replace(match: re.Match[str]) -> str:
        space, mark = match.groups()
        kind, *arguments = mark[1:-1].split("\ue202")
        if known.get(mark):
            return f"{space}{known[mark]}"
        with suppress(*UNREADABLE):
            if kind.endswith("entity"):
                return f"{space}{json.loads(arguments[0])[1]}"
            if kind == "url" and arguments[1].startswith("http"):
                return f"{space}[{arguments[0]}]({arguments[1]})"
        omitted["citations and widgets"] += 1
        return f"{space}{arguments[0]}" if kind == "url" and arguments else ""

    return DELIMITER.sub("", MARK.sub(replace, text))


def unwrapped(message: Json) -> Json:
    """The report of Deep Research, if the message of a tool holds one. Otherwise the message."""
    # Other widgets keep any value as their state.
    with suppress(*UNREADABLE):
        state = message["metadata"]["chatgpt_sdk"]["widget_state"]
        state = json.loads(state) if isinstance(state, str) else state
        if report := state["report_message"]:
            return {"create_time": message.get("create_time"), **report, "id": message["id"]}
    return message


def texts(message: Json, omitted: Counter[str]) -> list[str]:
    """What the user and the assistant said to each other. Calls of tools have another recipient."""
    metadata, role = message.get("metadata") or {}, message["author"]["role"]
    content = message["content"]
    # A part is a text, a transcription of speech, or a pointer to a file.
    parts = [part for part in content.get("parts") or [] if part]
    found = [part.get("text") if isinstance(part, dict) else part for part in parts]
    # An image is both a part and an attachment.
    omitted["files"] += max(found.count(None), len(metadata.get("attachments") or []))
    if "parts" in content and not any(found):
        return []
    if role == "system" or metadata.get("is_visually_hidden_from_conversation"):
        omitted["hidden messages"] += 1
    elif role not in ("user", "assistant") or message.get("recipient") not in (None, "all"):
        omitted["tool calls and results"] += 1
    elif "parts" not in content:
        omitted[f"messages of the type {content.get('content_type')!r}"] += 1
    else:
        kept = [str(text) for text in found if text]
        if role == "assistant":
            kept = [without_marks(text, metadata, omitted) for text in kept]
        return [text for text in kept if text]
    return []


def chat(conversation: Json, owner: Json, omitted: Counter[str]) -> Json:
    nodes = conversation["mapping"]
    messages = branch(nodes, conversation.get("current_node"))
    count = sum(1 for node in nodes.values() if node.get("message"))
    omitted["messages on other branches"] += count - len(messages)
    events: list[Json] = []
    for message in map(unwrapped, messages):
        if parts := [{"type": "text", "text": text} for text in texts(message, omitted)]:
            shown = {"id": message["id"], "role": message["author"]["role"], "parts": parts}
            payload = {"position": len(events), "message": shown}
            at = message.get("create_time")
            events.append({"type": "ai.message", "payload": payload, "inserted_at": at})
    # The present time would make a repeated import differ from the first.
    earliest = min(times(messages), default=conversation.get("update_time") or 1)
    return {
        "id": conversation.get("conversation_id") or conversation["id"],
        "owner": owner,
        "title": conversation.get("title"),
        "metadata": {"source": "chatgpt"},
        "archived": conversation.get("is_archived"),
        "created_at": conversation.get("create_time") or earliest,
        "events": events,
    }


def convert(path: str, owner: Json) -> bool:
    """Prints the chats of a file. Returns whether it could read all of them."""
    try:
        conversations = json.loads(Path(path).read_bytes())
    except (json.JSONDecodeError, UnicodeError) as error:
        print(f"{path} is skipped: it is not JSON ({error})", file=sys.stderr)
        return False
    except (OSError, *UNREADABLE) as error:
        print(f"{path} is skipped: {cause(error)}", file=sys.stderr)
        return False
    if not isinstance(conversations, list):
        print(f"{path} is skipped: it is not a list of conversations", file=sys.stderr)
        return False
    is_complete = True
    for number, conversation in enumerate(conversations, 1):
        place = f"{path}: conversation {number}"
        omitted: Counter[str] = Counter()
        try:
            converted = chat(conversation, owner, omitted)
            print(json.dumps(converted), flush=True)
        except UNREADABLE as error:
            print(f"{place} is skipped: {cause(error)}", file=sys.stderr)
            is_complete = False
            continue
        if counts := ", ".join(f"{what} ({count})" for what, count in omitted.items() if count):
            print(f"{place} ({converted['id']!r}) omits {counts}", file=sys.stderr)
    return is_complete


def main(arguments: list[str]) -> None:
    # Without the last two arguments, the names of files would become the owner.
    if len(arguments) < 3 or arguments[-2].endswith(".json"):
        sys.exit(__doc__)
    *paths, tenant, user = arguments
    owner = {"tenant_id": tenant, "type": "user", "id": user}
    try:
        results = [convert(path, owner) for path in paths]
    except OSError as error:
        # Python would try to flush the output again when it exits.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        sys.exit(f"the remaining chats cannot be written: {cause(error)}")
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main(sys.argv[1:])
