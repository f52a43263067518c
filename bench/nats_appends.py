"""Compares closed-loop appends on three nodes of Starcite and of NATS JetStream.

`starcite-bench` sends NATS only live answers. This program needs `starcite` and `nats-server` in
PATH, keeps their data below the working directory, and prints a line of JSON for each load.
"""

import argparse
import json
import os
import select
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from abc import ABC, abstractmethod
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from sockets import connect, exchange, free_ports, retry

NODES = 3
PAYLOAD = json.dumps({"text": "x" * 245}, separators=(",", ":"))

Figures = dict[str, float]


class Cluster(ABC):
    #: The last bytes of a response, and bytes that only a successful one has.
    end: bytes
    success: bytes

    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        self.processes: list[subprocess.Popen[bytes]] = []
        self.directory = stack.enter_context(tempfile.TemporaryDirectory(dir="."))
        ports = free_ports(2 * NODES)
        self.ports, self.peer_ports = ports[:NODES], ports[NODES:]

    @abstractmethod
    def start(self) -> None:
        """Starts the nodes, and waits until they take appends."""

    @abstractmethod
    def client(self, number: int) -> tuple[socket.socket, bytes]:
        """Returns a client's connection and the request that it repeats."""

    def spawn(self, command: list[str], settings: dict[str, str]) -> None:
        # With an operator's settings, a node could join a real cluster or write to its archive.
        environment = {"PATH": os.environ["PATH"], **settings}
        process = subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        self.processes.append(process)

    def cpu_seconds(self) -> float:
        ticks = 0
        for process in self.processes:
            with open(f"/proc/{process.pid}/stat") as stat:
                ticks += sum(map(int, stat.read().rsplit(")")[-1].split()[11:13]))
        return ticks / os.sysconf("SC_CLK_TCK")


class Starcite(Cluster):
    """Each client has a session. Clients are spread over the nodes, which forward to leaders."""

    end, success = b"}", b"HTTP/1.1 201"

    def start(self) -> None:
        nodes = ",".join(f"n{n}@127.0.0.1:{port}" for n, port in enumerate(self.peer_ports))
        flags = ["--auth-mode", "none", "--bind", "127.0.0.1", "--cores", "1"]
        settings = {"CLUSTER_NODES": nodes, "SECRET_KEY_BASE": uuid.uuid4().hex}
        for n, port in enumerate(self.ports):
            own = ["--port", str(port), "--node-name", f"n{n}"]
            own += ["--data-dir", f"{self.directory}/n{n}"]
            self.spawn(["starcite", "serve", *flags, *own], settings)
        for n in range(NODES):
            retry(partial(self.client, n))[0].close()

    def client(self, number: int) -> tuple[socket.socket, bytes]:
        def post(path: str, body: str) -> bytes:
            head = f"POST {path} HTTP/1.1\r\nhost: bench\r\ncontent-type: application/json\r\n"
            return f"{head}content-length: {len(body)}\r\n\r\n{body}".encode()

        connection, session = connect(self.ports[number % NODES]), uuid.uuid4().hex
        response = exchange(connection, post("/v1/sessions", f'{{"id":"{session}"}}'), self.end)
        if self.success not in response:
            raise ConnectionError(response)
        event = f'{{"type":"content","payload":{PAYLOAD}}}'
        return connection, post(f"/v1/sessions/{session}/append", event)


class Nats(Cluster):
    """Each client has a subject of one stream, and connects to the stream's leader."""

    end, success = b"}\r\n", b'"seq":'

    def start(self) -> None:
        routes = [f"nats://127.0.0.1:{port}" for port in self.peer_ports]
        for n, (port, peer_port) in enumerate(zip(self.ports, self.peer_ports, strict=True)):
            config = {
                "listen": f"127.0.0.1:{port}",
                "server_name": str(n),
                "jetstream": {"store_dir": f"{self.directory}/n{n}", "sync_interval": "always"},
                "cluster": {"name": "bench", "listen": f"127.0.0.1:{peer_port}", "routes": routes},
            }
            path = f"{self.directory}/n{n}.conf"
            with open(path, "w") as file:
                json.dump(config, file, indent=1)
            self.spawn(["nats-server", "-c", path], {})
        self.leader = retry(self.create_stream)

    def create_stream(self) -> int:
        stream = json.dumps({"name": "s", "subjects": ["s.*"], "num_replicas": NODES})
        connection, request = self.publisher(0, "$JS.API.STREAM.CREATE.s", stream)
        with connection:
            response = exchange(connection, request, self.end)
        leader = json.loads(response.splitlines()[-1]).get("cluster", {}).get("leader")
        if not leader:
            raise ConnectionError(response)
        return int(leader)

    def publisher(self, node: int, subject: str, body: str) -> tuple[socket.socket, bytes]:
        connection, inbox = connect(self.ports[node]), uuid.uuid4().hex
        hello = f'CONNECT {{"verbose":false}}\r\nSUB {inbox} 1\r\nPING\r\n'
        exchange(connection, hello.encode(), b"PONG\r\n")
        return connection, f"PUB {subject} {inbox} {len(body)}\r\n{body}\r\n".encode()

    def client(self, number: int) -> tuple[socket.socket, bytes]:
        return self.publisher(self.leader, f"s.{number}", PAYLOAD)


@dataclass(slots=True)
class Client:
    request: bytes
    sent: float
    response: bytes = b""


def measure(cluster: Cluster, count: int, warmup: float, seconds: float) -> Figures:
    clients: dict[int, Client] = {}
    latencies: list[float] = []
    with ExitStack() as stack:
        poll = stack.enter_context(select.epoll())
        for number in range(count):
            connection, request = cluster.client(number)
            stack.enter_context(connection).setblocking(True)
            poll.register(connection, select.EPOLLIN)
            clients[connection.fileno()] = Client(request, time.monotonic())
        for descriptor, client in clients.items():
            os.write(descriptor, client.request)

        def run(duration: float) -> None:
            end = time.monotonic() + duration
            while time.monotonic() < end:
                for descriptor, _ in poll.poll(0.1):
                    client = clients[descriptor]
                    part = os.read(descriptor, 4096)
                    client.response = response = client.response + part.replace(b"PING\r\n", b"")
                    if part and not response.endswith(cluster.end):
                        continue
                    if cluster.success not in response or b'"error"' in response:
                        raise ConnectionError(f"an append failed: {response!r}")
                    now = time.monotonic()
                    latencies.append(now - client.sent)
                    client.sent, client.response = now, b""
                    os.write(descriptor, client.request)

        run(warmup)
        latencies.clear()
        began, server_cpu, own_cpu = time.monotonic(), cluster.cpu_seconds(), time.process_time()
        run(seconds)
        done, percentiles = len(latencies), statistics.quantiles(latencies, n=100)
        return {
            "appends/s": done / (time.monotonic() - began),
            "p50 ms": 1e3 * percentiles[49],
            "p99 ms": 1e3 * percentiles[98],
            "server cpu us": 1e6 * (cluster.cpu_seconds() - server_cpu) / done,
            "generator cpu us": 1e6 * (time.process_time() - own_cpu) / done,
        }


def summary(pairs: list[list[Figures]], name: str) -> dict[str, object]:
    ratios = [ours[name] / theirs[name] for ours, theirs in pairs]
    medians = [statistics.median_low(pair[side][name] for pair in pairs) for side in (0, 1)]
    spread = [min(ratios), statistics.median_low(ratios), max(ratios)]
    return {"Starcite": medians[0], "NATS": medians[1], "ratio: min, median, max": spread}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clients", type=int, nargs="+", default=[64, 256])
    parser.add_argument("--runs", type=int, default=9)
    parser.add_argument("--seconds", type=float, default=1.5)
    parser.add_argument("--warmup", type=float, default=0.5)
    options = parser.parse_args()
    with ExitStack() as stack:
        clusters = [Starcite(stack), Nats(stack)]
        for cluster in clusters:
            cluster.start()
        for count in options.clients:
            pairs = []
            for run in range(options.runs):
                order = clusters[::-1] if run % 2 else clusters
                rounds = {it: measure(it, count, options.warmup, options.seconds) for it in order}
                pairs.append([rounds[cluster] for cluster in clusters])
            figures = {name: summary(pairs, name) for name in pairs[0][0]}
            sys.stdout.write(json.dumps({"clients": count, **figures}) + "\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main()
