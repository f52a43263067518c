"""Writes what is made of other sources: `starcite/_sync*.py` of `_async*.py`, and `starcite/types.py` of what the
server at the given URL says of itself.

    python generate.py http://127.0.0.1:4000
"""

from __future__ import annotations

import json
import keyword
import re
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any

PACKAGE = Path(__file__).parent / "starcite"

#: What stands for what without asyncio, in this order.
WORDS = [
    # A paragraph that begins with this comment is left out.
    (r"(?m)^ *# Async only.*\n(.+\n)*\n?", ""),
    (r"\b_async_", "_sync_"),
    (r"AsyncGenerator\[(.+), None\]", r"Generator[\1, None, None]"),
    (r"\bawait asyncio\.wait\(\[(.+)\]\)", r"\1.join()"),
    (r"\basyncio\.sleep\b", "time.sleep"),
    (r"\bimport asyncio\b", "import time"),
    (r"\b__a(enter|exit|iter|next)__\b", r"__\1__"),
    (r"\ba(close|read|iter_bytes)\b", r"\1"),
    (r"\benter_async_context\b", "enter_context"),
    (r"\basync(_|(?=contextmanager))", ""),
    (r"\b(_?)Async", r"\1"),
    (r"\b(async|await) ", ""),
]

#: The schemas that the package needs, and fields that its functions set by themselves.
SCHEMAS: dict[str, set[str]] = {
    "Principal": set(),
    "Owner": set(),
    "ActiveRun": set(),
    "ForkOrigin": set(),
    "Event": set(),
    "Session": set(),
    "EventPage": set(),
    "Receipt": set(),
    "Deleted": set(),
    "SeqRange": set(),
    "Redactions": set(),
    "IssuedToken": set(),
    "TokenRequest": set(),
    "SessionInput": {"id", "fork", "idempotency_key"},
    "SessionChange": set(),
    "EventInput": {"type", "payload", "producer_id", "producer_seq", "idempotency_key", "expected_seq", "run", "close"},
    "RunInput": {"worker", "idempotency_key"},
}
#: The server takes `null` for an absent field. The client refuses it where that would widen access.
NEVER_NONE = {"SessionInput": {"owner"}, "TokenRequest": {"session_ids"}}
#: Parameters of a path that functions take as they are.
PARAMETERS = {
    "SessionFilters": (
        "/v1/sessions",
        {"limit", "cursor", "metadata", "metadata.user", "damaged", "owner_tenant"},
    ),
    "PageParameters": (
        "/v1/sessions/{id}/events",
        {"id", "types", "exclude_types", "join_across", "join_ignore", "created_at"},
    ),
}
NAMES = {"string": "str", "integer": "int", "boolean": "bool", "null": "None"}


def sync_client() -> dict[Path, str]:
    """The files of the client without asyncio."""
    files = {}
    for source in PACKAGE.glob("_async*.py"):
        text = source.read_text().partition("\n")[2]
        for pattern, word in WORDS:
            text = re.sub(pattern, word, text)
        title = f'"""For the client without asyncio. `generate.py` makes this file of `{source.name}`."""\n'
        files[source.with_name(source.name.replace("async", "sync"))] = tidy(title + text)
    return files


def types(server: str) -> str:
    """The types of requests and answers."""
    with urllib.request.urlopen(f"{server}/openapi.json") as answer:
        description = json.load(answer)
    schemas = description["components"]["schemas"]
    # The client adds the session's `created_at` to each page.
    schemas["EventPage"]["properties"]["created_at"] = {"type": "string"}
    schemas["EventPage"]["required"].append("created_at")
    text = '"""What the server takes and sends. `generate.py` makes this file of its `/openapi.json`."""\n\n'
    text += "from collections.abc import Mapping\nfrom typing import Any, Literal, NotRequired, TypedDict\n\n"
    for name, without in SCHEMAS.items():
        required = set(schemas[name].get("required", [])) - without
        fields = {field: schema for field, schema in schemas[name]["properties"].items() if field not in without}
        for field in fields.keys() & NEVER_NONE.get(name, set()):
            fields[field] = {"$ref": type_of(fields[field]).removesuffix(" | None")}
        text += typed_dict(name, fields, required)
    text += "class BatchEvent(EventInput):\n    type: str\n    payload: Mapping[str, Any]\n\n"
    for name, (path, without) in PARAMETERS.items():
        parameters = description["paths"][path]["get"]["parameters"]
        fields = {one["name"]: one["schema"] for one in parameters if one["name"] not in without}
        if "owner" in fields:
            # A list takes the owner in the same form as `create`.
            fields["owner"] = {"$ref": "Owner"}
        text += typed_dict(name, fields, set())
    return tidy(text)


def typed_dict(name: str, fields: dict[str, Any], required: set[str]) -> str:
    kinds = {field: type_of(schema) for field, schema in fields.items()}
    if any(map(keyword.iskeyword, fields)):
        members = ", ".join(f'"{field}": {kind}' for field, kind in kinds.items())
        return f'{name} = TypedDict("{name}", {{{members}}})\n\n'
    if required:
        optional = {field: f"NotRequired[{kind}]" for field, kind in kinds.items() if field not in required}
        kinds = {field: kind for field, kind in kinds.items() if field in required} | optional
    bases = "TypedDict" if required else "TypedDict, total=False"
    return f"class {name}({bases}):\n" + "".join(f"    {field}: {kind}\n" for field, kind in kinds.items()) + "\n"


def type_of(schema: dict[str, Any]) -> str:
    if "$ref" in schema:
        name = str(schema["$ref"].rsplit("/")[-1])
        return "dict[str, Any]" if name == "JsonObject" else name
    if "enum" in schema:
        return f"Literal{json.dumps(schema['enum'])}"
    names = schema.get("type") or [type_of(one) for one in schema["anyOf"]]
    if isinstance(names, list):
        (name,) = (name for name in names if name not in ("null", "None"))
        return f"{type_of({**schema, 'type': name}) if 'type' in schema else name} | None"
    if names == "array":
        return f"list[{type_of(schema['items'])}]"
    return NAMES.get(names, "dict[str, Any]")


def tidy(text: str) -> str:
    """Without unused imports, and formatted."""
    for command in ["check --fix-only --unsafe-fixes --select=F401,I,UP028", "format"]:
        ruff = [
            sys.executable,
            "-m",
            "ruff",
            *command.split(),
            "--quiet",
            f"--config={PACKAGE.parent}/pyproject.toml",
            "-",
        ]
        text = subprocess.run(ruff, input=text, capture_output=True, text=True, check=True).stdout
    return text


if __name__ == "__main__":
    for path, text in sync_client().items():
        path.write_text(text)
    (PACKAGE / "types.py").write_text(types(sys.argv[1]))
