"""Stands in for Claude Code and its model. It responds with all prompts of the session so far."""

from __future__ import annotations

import json
import os
import re
import sys
import uuid
from pathlib import Path


def send(**message: object) -> None:
    sys.stdout.write(json.dumps(message) + "\n")
    sys.stdout.flush()


def main() -> None:
    resumed = [word.partition("=")[2] for word in sys.argv if word.startswith("--resume=")]
    session = resumed[0] if resumed else str(uuid.uuid4())
    project = re.sub("[^a-zA-Z0-9]", "-", os.getcwd())
    transcript = Path(os.environ["CLAUDE_CONFIG_DIR"], "projects", project, f"{session}.jsonl")
    # It never writes this file, so the SDK must have restored it from the store.
    entries = [json.loads(line) for line in transcript.read_text().splitlines()] if resumed else []
    for request in map(json.loads, sys.stdin):
        if request["type"] == "control_request":
            response = {"subtype": "success", "request_id": request["request_id"], "response": {}}
            send(type="control_response", response=response)
            continue
        entries.append({"type": "user", "uuid": str(uuid.uuid4()), "message": request["message"]})
        send(type="transcript_mirror", filePath=str(transcript), entries=entries[-1:])
        text = " ".join(entry["message"]["content"] for entry in entries)
        counts = {"duration_ms": 0, "duration_api_ms": 0, "num_turns": 1}
        send(type="result", subtype="success", is_error=False, session_id=session, result=text, **counts)


if __name__ == "__main__":
    main()
