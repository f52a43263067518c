"""Compares the CPU time of a chat product's warm reads in Starcite and in PostgreSQL.

This program needs `starcite` in PATH, and `postgres` there or in /usr/lib/postgresql. It keeps
their data below the working directory, and prints a table in Markdown.
"""

import argparse
import glob
import gzip
import http.client
import itertools
import json
import os
import pydoc_data.topics
import random
import re
import shutil
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
import uuid
from abc import ABC, abstractmethod
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

from sockets import connect, exchange, free_ports, retry

CONNECTIONS = 8
CHATS_PER_USER = 50
#: Messages in an opening, and chats in a sidebar.
SHOWN = 20
#: Python's own manual is English text that every installation has.
TOKENS = re.findall(r" ?[A-Za-z]{1,8}|[.,]", " ".join(pydoc_data.topics.topics.values()))
USAGE = {"inputTokens": 1200, "outputTokens": 500, "totalTokens": 1700}
METADATA = {"model": "large"}
COLUMNS = ["read", "PostgreSQL, µs", "Starcite, µs", "ratio", "with gzip, µs", "ratio"]

SCHEMA = """
create table chats (id text primary key, user_id text not null, title text, metadata json,
    created_at timestamptz default now(), updated_at timestamptz default now());
create index on chats (user_id, updated_at desc);
create table messages (chat_id text references chats, position int, id text, role text,
    parts json, usage json, created_at timestamptz default now(), primary key (chat_id, position))
"""
HISTORY = """select position, id, role, parts, usage, created_at from messages
    where chat_id = (select id from chats where user_id = $1 and id = $2) order by position desc"""
RECENT = f"from chats where user_id = $1 order by updated_at desc limit {SHOWN}"
LAST_MESSAGE = "select parts from messages where chat_id = chats.id order by position desc limit 1"
STATEMENTS = {
    "opening": f"{HISTORY} limit {SHOWN}",
    "history": HISTORY,
    "sidebar": f"select * {RECENT}",
    "previews": f"select *, ({LAST_MESSAGE}) {RECENT}",
    "create": "insert into chats values ($1, $2, $3, $4)",
    "append": "insert into messages values ($1, $2, $3, $4, $5, $6)",
}

Read = Literal["opening", "history", "sidebar", "previews"]
#: How Starcite stores answers: as messages, as tokens, or as both like `useChat`.
Style = Literal["messages", "tokens", "useChat"]
Event = tuple[str, dict[str, object]]

to_json = partial(json.dumps, separators=(",", ":"))


@dataclass
class Chat:
    id: str
    user: str
    style: Style
    turns: int

    def tokens(self, position: int) -> list[str]:
        dice = random.Random(f"{self.id} {position}")
        answer = 60 if self.style == "messages" else dice.randrange(400, 600)
        start = dice.randrange(len(TOKENS) - answer)
        return TOKENS[start : start + (answer if position % 2 else 25)]

    def text(self, position: int) -> str:
        return "".join(self.tokens(position))

    def title(self) -> str:
        return self.text(0)[:30]

    def message(self, position: int) -> dict[str, Any]:
        role = "assistant" if position % 2 else "user"
        parts = [{"type": "text", "text": self.text(position)}]
        return {"id": f"{position:016}", "role": role, "parts": parts}

    def events(self, turn: int) -> list[Event]:
        def stored(position: int, **members: object) -> Event:
            payload = {"position": position, "message": self.message(position)}
            return "ai.message", payload | members

        question, answer = 2 * turn, 2 * turn + 1
        if self.style == "tokens":
            tokens: list[Event] = [("token", {"text": it}) for it in self.tokens(answer)]
            return [("message", {"text": self.text(question)}), *tokens]
        events = [stored(question)]
        if self.style == "useChat":
            empty: dict[str, object] = self.message(answer) | {"parts": []}
            events.append(stored(answer, message=empty, partial=True))
            delta = {"type": "text-delta", "id": "0"}
            events += [("ai.chunk", {"type": it}) for it in ("start", "start-step", "text-start")]
            events += [("ai.chunk", {**delta, "delta": it}) for it in self.tokens(answer)]
            events += [("ai.chunk", {"type": it}) for it in ("text-end", "finish-step", "finish")]
        return [*events, stored(answer, status="done", usage=USAGE)]

    def check(self, read: Read, response: bytes) -> None:
        if read in ("sidebar", "previews"):
            ids = set(re.findall(rf"chat-{self.user}-\d+".encode(), response))
            previews = response.count(b'"text":"')
            is_right = len(ids) == SHOWN and previews == (SHOWN if read == "previews" else 0)
        else:
            positions = range(2 * self.turns)[-SHOWN if read == "opening" else 0 :]
            is_right = all(f'"{self.text(it)}"'.encode() in response for it in positions)
        if not is_right:
            raise ValueError(f"the {read} of {self.id} is incomplete: {response[:300]!r}")


class Store(ABC):
    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        self.directory = stack.enter_context(tempfile.TemporaryDirectory(dir=os.getcwd()))
        self.connections: list[socket.socket] = []
        self.pids: list[int] = []

    @abstractmethod
    def receive(self, connection: socket.socket) -> bytes:
        """Reads one response, and raises an exception unless it is a success."""

    def call(self, request: bytes) -> bytes:
        self.connections[0].sendall(request)
        response = self.receive(self.connections[0])
        return gzip.decompress(response) if response.startswith(b"\x1f\x8b") else response

    def cpu_seconds(self) -> float:
        # This is Linux's id for a process's CPU clock. /proc counts only whole ticks.
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def cpu_micros_per_read(self, requests: list[bytes], seconds: float) -> float:
        cycle = itertools.cycle(requests)
        count = 0
        before = self.cpu_seconds()
        end = time.monotonic() + seconds
        while count == 0 or time.monotonic() < end:
            for connection in self.connections:
                connection.sendall(next(cycle))
            for connection in self.connections:
                self.receive(connection)
            count += len(self.connections)
        return 1e6 * (self.cpu_seconds() - before) / count


class Starcite(Store):
    def __init__(self, stack: ExitStack, nodes: int = 1, groups: int = 256) -> None:
        super().__init__(stack)
        ports = free_ports(2 * nodes)
        # With an operator's settings, a node could join a real cluster or write to its archive.
        settings = {
            "SECRET_KEY_BASE": os.urandom(32).hex(),
            "STARCITE_AUTH_BACKEND_TOKENS": "true",
            "STARCITE_AUTH_PRINCIPAL_TOKEN_MAX_TTL_SECONDS": "3600",
            "STARCITE_ERASE_WITHIN": "24s",
            "STARCITE_IDLE_TIMEOUT_MS": "3600000",
            "STARCITE_NUM_GROUPS": str(groups),
            "STARCITE_SHARDS": "1",
        }
        path = f"{self.directory}/settings"
        with open(path, "w") as file:
            file.writelines(f"{name}={value}\n" for name, value in settings.items())
        settings["PATH"] = os.environ["PATH"]
        command = ["starcite", "token", "--env-file", path, "--tenant", "bench", "--name", "bench"]
        token = subprocess.check_output(command, env=settings, stderr=subprocess.DEVNULL)
        self.tokens = {"backend": token.decode().strip()}
        if nodes > 1:
            peers = [f"n{n}@127.0.0.1:{port}" for n, port in enumerate(ports[nodes:])]
            settings["CLUSTER_NODES"] = ",".join(peers)
        for n, port in enumerate(ports[:nodes]):
            command = ["starcite", "serve", "--bind", "127.0.0.1", "--port", str(port)]
            command += ["--cores", "1", "--node-name", f"n{n}"]
            command += ["--data-dir", f"{self.directory}/n{n}"]
            process = subprocess.Popen(command, env=settings, stderr=subprocess.DEVNULL)
            stack.callback(process.wait)
            stack.callback(process.kill)
            self.pids.append(process.pid)
        self.connections = [retry(partial(self.open, ports[n % nodes])) for n in range(CONNECTIONS)]

    def open(self, port: int) -> socket.socket:
        connection = self.stack.enter_context(connect(port))
        connection.sendall(self.encode("backend", "GET /v1/sessions"))
        self.receive(connection)
        return connection

    def encode(self, user: str, line: str, body: str = "", coding: str = "identity") -> bytes:
        head = f"{line} HTTP/1.1\r\nhost: localhost\r\naccept-encoding: {coding}\r\n"
        if body:
            head += f"content-type: application/json\r\ncontent-length: {len(body)}\r\n"
        return f"{head}authorization: Bearer {self.tokens[user]}\r\n\r\n{body}".encode()

    def receive(self, connection: socket.socket) -> bytes:
        response = http.client.HTTPResponse(connection)
        response.begin()
        body = response.read()
        if response.status >= 300:
            raise ConnectionError(f"Starcite responded with {response.status}: {body!r}")
        return body

    def post(self, user: str, path: str, **body: object) -> Any:
        return json.loads(self.call(self.encode(user, f"POST /v1/{path}", to_json(body))))

    def write(self, chat: Chat) -> None:
        if chat.user not in self.tokens:
            principal = {"tenant_id": "bench", "id": chat.user, "type": "user"}
            scopes = ["session:create", "session:read", "session:append"]
            grant = {"principal": principal, "scopes": scopes, "ttl_seconds": 3600}
            self.tokens[chat.user] = self.post("backend", "auth/issue", **grant)["token"]
        self.post(chat.user, "sessions", id=chat.id, title=chat.title(), metadata=METADATA)
        path = f"sessions/{chat.id}"
        for turn in range(chat.turns):
            producer = uuid.uuid4().hex
            events = [
                {"type": kind, "payload": payload, "producer_id": producer, "producer_seq": seq}
                for seq, (kind, payload) in enumerate(chat.events(turn), 1)
            ]
            if chat.style == "messages":
                self.post(chat.user, f"{path}/append", events=events)
            else:
                run = self.post(chat.user, f"{path}/runs", idempotency_key=producer)["run"]
                self.post(chat.user, f"{path}/append", events=events, run=run)
                self.post(chat.user, f"{path}/runs/{run}/end", status="done")

    def begin_flush(self) -> None:
        """The erasure of a deleted session flushes its shard."""
        self.post("backend", "sessions", id="flush")
        self.call(self.encode("backend", "DELETE /v1/sessions/flush"))

    def check_flushed(self) -> None:
        if b'"erased_at":"' not in self.call(self.encode("backend", "GET /v1/deletions/flush")):
            raise TimeoutError("Starcite has not flushed its events")

    def request(self, read: Read, chat: Chat, coding: str) -> bytes:
        if read in ("sidebar", "previews"):
            include = "&include=last_event" if read == "previews" else ""
            target = f"?order=recent&limit={SHOWN}{include}"
        elif chat.style == "tokens":
            last = SHOWN + 1 if read == "opening" else 1000
            target = f"/{chat.id}/events?types=message,token&join=text&last={last}"
        else:
            # `loadMessages` of the TypeScript client sends these queries.
            last, size = (34, 1 << 17) if read == "opening" else (1000, 1 << 20)
            target = f"/{chat.id}/events?types=ai.message,ai.metadata&last={last}&max_bytes={size}"
        return self.encode(chat.user, f"GET /v1/sessions{target}", coding=coding)


def frame(kind: bytes, body: bytes = b"") -> bytes:
    """A message of PostgreSQL's protocol."""
    return kind + struct.pack("!I", len(body) + 4) + body


class Postgres(Store):
    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        installed = max(glob.glob("/usr/lib/postgresql/*/bin/postgres"), default=None)
        program = shutil.which("postgres") or installed
        if not program:
            sys.exit("postgres is neither in PATH nor in /usr/lib/postgresql")
        # PostgreSQL refuses to run as root.
        user = "nobody" if os.getuid() == 0 else None
        if user:
            shutil.chown(self.directory, user)
        command = [f"{os.path.dirname(program)}/initdb", "-D", self.directory, "-U", "bench"]
        command += ["-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"]
        subprocess.run(command, check=True, user=user, stdout=subprocess.DEVNULL)
        (port,) = free_ports(1)
        command = [program, "-D", self.directory, "-h", "127.0.0.1", "-p", str(port), "-k", ""]
        # The tables are small, so the planner would otherwise ignore their indexes.
        command += ["--enable_sort=off", "--random_page_cost=1.1", "--fsync=off"]
        process = subprocess.Popen(command, user=user, stderr=subprocess.DEVNULL)
        stack.callback(process.wait)
        stack.callback(process.send_signal, signal.SIGINT)
        self.connections = [retry(partial(self.open, port)) for _ in range(CONNECTIONS)]
        self.run(SCHEMA)
        for connection, (name, text) in itertools.product(self.connections, STATEMENTS.items()):
            connection.sendall(frame(b"P", f"{name}\0{text}\0\0\0".encode()) + frame(b"S"))
            self.receive(connection)

    def open(self, port: int) -> socket.socket:
        connection = self.stack.enter_context(connect(port))
        connection.sendall(frame(b"", b"\0\3\0\0user\0bench\0database\0postgres\0\0"))
        backend_key = self.receive(connection).partition(b"K\0\0\0\x0c")[2]
        self.pids.append(int.from_bytes(backend_key[:4], "big"))
        return connection

    def receive(self, connection: socket.socket) -> bytes:
        response = exchange(connection, b"", frame(b"Z", b"I"))
        if b"SERROR\0" in response[-1000:]:
            raise ConnectionError(f"PostgreSQL responded with {response[-1000:]!r}")
        return response

    def run(self, text: str) -> None:
        self.call(frame(b"Q", f"{text}\0".encode()))

    def encode(self, statement: str, *values: str) -> bytes:
        bind = f"\0{statement}\0\0\0".encode() + struct.pack("!H", len(values))
        bind += b"".join(struct.pack("!I", len(it)) + it.encode() for it in values) + b"\0\0"
        return frame(b"B", bind) + frame(b"D", b"P\0") + frame(b"E", bytes(5)) + frame(b"S")

    def write(self, chat: Chat) -> None:
        self.call(self.encode("create", chat.id, chat.user, chat.title(), to_json(METADATA)))
        for position in range(2 * chat.turns):
            message = chat.message(position)
            row = [str(position), message["id"], message["role"], to_json(message["parts"])]
            self.call(self.encode("append", chat.id, *row, to_json(USAGE if position % 2 else {})))

    def request(self, read: Read, chat: Chat) -> bytes:
        if read in ("sidebar", "previews"):
            return self.encode(read, chat.user)
        return self.encode(read, chat.user, chat.id)


@dataclass
class Comparison:
    postgres: Postgres
    runs: int
    seconds: float

    def measure(self, name: str, starcite: Starcite, read: Read, chats: list[Chat]) -> None:
        sides: list[tuple[Store, list[bytes]]] = [
            (self.postgres, [self.postgres.request(read, chat) for chat in chats]),
            (starcite, [starcite.request(read, chat, "identity") for chat in chats]),
            (starcite, [starcite.request(read, chat, "gzip") for chat in chats]),
        ]
        for store, requests in sides:
            for chat, request in zip(chats, requests, strict=True):
                chat.check(read, store.call(request))
        _warmup, *rounds = (
            [store.cpu_micros_per_read(requests, self.seconds) for store, requests in sides]
            for _ in range(1 + self.runs)
        )
        cells = [name, f"{statistics.median(it[0] for it in rounds):,.0f}"]
        for side in (1, 2):
            ratios = [it[side] / it[0] for it in rounds]
            cells.append(f"{statistics.median(it[side] for it in rounds):,.0f}")
            cells.append(f"{statistics.median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f})")
        write_row(cells)


def write_row(cells: list[str]) -> None:
    sys.stdout.write(f"| {' | '.join(cells)} |\n")
    sys.stdout.flush()


def chats_of(user: str, count: int, style: Style, turns: int) -> list[Chat]:
    return [Chat(f"chat-{user}-{n:024}", user, style, turns) for n in range(count)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--users", type=int, default=20)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=0.2)
    options = parser.parse_args()
    if min(options.users, options.runs) < 1:
        parser.error("--users and --runs must be at least 1")
    users = [chats_of(f"u{n}", CHATS_PER_USER, "messages", 1) for n in range(options.users)]
    short = [chats[n] for n in range(CHATS_PER_USER) for chats in users]
    sidebars = short[: options.users]
    usual = chats_of("a", 4, "useChat", 20)
    long = chats_of("b", 1, "useChat", 200)
    joined = chats_of("c", 4, "tokens", 20)
    long_joined = chats_of("d", 1, "tokens", 200)
    chats = short + usual + long + joined + long_joined
    with ExitStack() as stack:
        postgres = Postgres(stack)
        single = Starcite(stack)
        many_groups = Starcite(stack, groups=4096)
        cluster = Starcite(stack, nodes=3)
        contents = {cluster: short, single: chats, many_groups: short}
        for starcite, content in contents.items():
            for chat in content:
                starcite.write(chat)
            starcite.begin_flush()
        for chat in chats:
            postgres.write(chat)
        postgres.run("vacuum analyze")
        for starcite in contents:
            retry(starcite.check_flushed)
        write_row(COLUMNS)
        write_row(["---"] * len(COLUMNS))
        measure = Comparison(postgres, options.runs, options.seconds).measure
        measure("last 20 messages of 20 turns", single, "opening", usual)
        measure("last 20 messages of 200 turns", single, "opening", long)
        measure("history of 200 turns", single, "history", long)
        measure("last 20 messages, joined from tokens", single, "opening", joined)
        measure("history, joined from tokens", single, "history", long_joined)
        measure("sidebar", single, "sidebar", sidebars)
        measure("sidebar with `last_event`", single, "previews", sidebars)
        measure("sidebar with 4,096 groups", many_groups, "sidebar", sidebars)
        measure("sidebar on three nodes", cluster, "sidebar", sidebars)


if __name__ == "__main__":
    main()
