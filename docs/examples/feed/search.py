"""Searches one user's chats: python search.py USER WORDS"""

import sqlite3
import sys


def search(user: str, words: str) -> sqlite3.Cursor:
    query = " ".join('"' + word.replace('"', '""') + '"' for word in words.split()) or '""'
    return sqlite3.connect("search.db").execute(
        """SELECT chat, first_seq, snippet(texts, 0, '[', ']', '...', 12)
           FROM texts JOIN entries ON entries.id = texts.rowid
           WHERE texts MATCH ? AND owner = ? ORDER BY rank LIMIT 20""",
        (query, user),
    )


if __name__ == "__main__":
    for chat, seq, snippet in search(sys.argv[1], sys.argv[2]):
        print(chat, seq, snippet)
