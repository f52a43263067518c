"""Keeps a full-text index of all chats in search.db."""

import os
import sqlite3
from typing import Any

from starcite import FeedChange, Starcite, StarciteError, is_run_event

starcite = Starcite("http://127.0.0.1:4000", os.environ.get("STARCITE_TOKEN"))
db = sqlite3.connect("search.db")
db.executescript("""
    PRAGMA journal_mode = WAL;
    CREATE TABLE IF NOT EXISTS entries (
        id INTEGER PRIMARY KEY, owner, chat, created_at, first_seq, last_seq, position,
        UNIQUE (chat, created_at, last_seq));
    CREATE VIRTUAL TABLE IF NOT EXISTS texts USING fts5(text);
    CREATE TRIGGER IF NOT EXISTS forget AFTER DELETE ON entries
        BEGIN DELETE FROM texts WHERE rowid = old.id; END;
""")


def forget(change: FeedChange, first_seq: int = 0, last_seq: int = 2**62) -> None:
    db.execute(
        "DELETE FROM entries WHERE chat = ? AND created_at = ? AND ? <= last_seq AND first_seq <= ?",
        (change["session_id"], change["created_at"], first_seq, last_seq),
    )


def index(change: FeedChange, first_seq: int, last_seq: int, text: str, position: int | None = None) -> None:
    assert change["kind"] != "deleted"
    # Replacing the entry makes a repeated change harmless.
    forget(change, last_seq, last_seq)
    owner = change["session"]["creator_principal"]["id"]
    entry = (owner, change["session_id"], change["created_at"], first_seq, last_seq, position)
    rowid = db.execute("INSERT INTO entries VALUES (NULL, ?, ?, ?, ?, ?, ?)", entry).lastrowid
    text = str(text).encode(errors="replace").decode()  # SQLite rejects half an emoji.
    db.execute("INSERT INTO texts (rowid, text) VALUES (?, ?)", (rowid, text))


def index_ui_message(change: FeedChange, seq: int, payload: dict[str, Any]) -> None:
    try:
        position, parts = int(payload["position"]), payload["message"]["parts"]
        text = " ".join(part["text"] for part in parts if part["type"] == "text")
        # An edit or a regenerated answer replaces all later messages.
        db.execute(
            "DELETE FROM entries WHERE chat = ? AND created_at = ? AND ? <= position",
            (change["session_id"], change["created_at"], position),
        )
    except (KeyError, OverflowError, TypeError, ValueError):
        return  # A user who may append can send any payload.
    index(change, seq, seq, text, position)


def answer(change: FeedChange, first_seq: int, last_seq: int) -> str:
    chat, text = starcite.session(change["session_id"]), ""
    cursor: int | None = first_seq
    while cursor is not None and cursor < last_seq:
        try:
            page = chat.events(cursor=cursor, limit=4, types="token", join="text", created_at=change["created_at"])
        except StarciteError as error:
            if error.code in ("session_not_found", "resume_invalidated"):
                return ""  # The chat was deleted, which a later change reports.
            raise
        tokens = [event["payload"] for event in page["events"] if event["seq"] < last_seq]
        text += "".join(str(token.get("text", "")) for token in tokens)
        cursor = page["next_cursor"]
    return text


# With its inherited events, a fork stays searchable after its source is deleted.
types = ["message", "ai.message", "run.ended"]
for change in starcite.feed("search", types=types, inherited=True, worker="indexer"):
    with db:
        if change["kind"] == "deleted":
            forget(change)
        elif change["kind"] == "redacted":
            for seqs in change["ranges"]:
                forget(change, seqs["from"], seqs["to"])
        elif change["kind"] == "session":
            index(change, 0, 0, change["session"]["title"] or "")
        elif (event := change["event"])["type"] == "message":
            index(change, event["seq"], event["seq"], event["payload"].get("text", ""))
        elif event["type"] == "ai.message":
            index_ui_message(change, event["seq"], event["payload"])
        elif is_run_event(event):
            span = event["payload"]["first_seq"], event["seq"]
            index(change, *span, answer(change, *span))
