"""An HTTP gateway in front of a real server."""

from __future__ import annotations

import contextlib
import json
import socket
import threading
from collections.abc import Callable
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit


class Gateway:
    """Forwards requests to a port, records them, and times out on demand."""

    def __init__(self, port: int) -> None:
        self.port = port
        #: Whether it passes on the header `starcite-created-at`.
        self.passes_life = True
        #: Status and body of responses that replace the server's to the next POST requests.
        self.timeouts: list[tuple[int, str]] = []
        #: Path, query and body of each request.
        self.requests: list[tuple[str, dict[str, str], Any]] = []
        #: Gets the path and query of each request before the server does.
        self.before: Callable[[str, dict[str, str]], object] = lambda path, query: None
        #: Gets the path and status of each response, and returns whether the client receives the response.
        self.after: Callable[[str, int], bool] = lambda path, status: True
        self.tails: list[socket.socket] = []
        self._http = ThreadingHTTPServer(("127.0.0.1", 0), type("Handler", (_Handler,), {"gateway": self}))
        self.url = f"http://127.0.0.1:{self._http.server_port}"
        threading.Thread(target=self._http.serve_forever, args=[0.01], daemon=True).start()

    def cut(self) -> None:
        """Ends all tails and streams of changes."""
        while self.tails:
            with contextlib.suppress(OSError):
                self.tails.pop().shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._http.shutdown()
        self._http.server_close()
        self.cut()


class _Handler(BaseHTTPRequestHandler):
    gateway: Gateway

    def _forward(self) -> None:
        gateway, url = self.gateway, urlsplit(self.path)
        query, content = dict(parse_qsl(url.query)), self.rfile.read(int(self.headers.get("content-length", 0)))
        gateway.requests.append((url.path, dict(query), json.loads(content or "null")))
        gateway.before(url.path, query)
        headers = {name: self.headers[name] for name in ("accept", "last-event-id") if name in self.headers}
        with contextlib.closing(HTTPConnection("127.0.0.1", gateway.port)) as server:
            server.request(self.command, f"{url.path}?{urlencode(query)}", content or None, headers)
            if url.path.endswith(("/tail", "/changes")):
                gateway.tails += [self.connection, server.sock]
            response = server.getresponse()
            if not gateway.after(url.path, response.status):
                return
            if self.command == "POST" and gateway.timeouts:
                status, text = gateway.timeouts.pop(0)
                self.send_response(status)
                self.send_header("retry-after", "Fri, 31 Dec 1999 23:59:59 GMT")
                self.end_headers()
                self.wfile.write(text.encode())
                return
            self.send_response(response.status)
            if gateway.passes_life and (life := response.getheader("starcite-created-at")):
                self.send_header("starcite-created-at", life)
            self.end_headers()
            with contextlib.suppress(OSError, HTTPException):
                while data := response.read1():
                    self.wfile.write(data)

    do_GET = do_POST = do_PATCH = do_DELETE = _forward

    def log_message(self, format: str, *args: object) -> None:
        pass
