"""Issues the page's token, and stores a message for the signed-in user."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from starcite import Starcite

URL = "http://127.0.0.1:4000"
backend = Starcite(URL, os.environ["STARCITE_TOKEN"])


def issue(id: str, *scopes: str) -> str:
    return backend.issue_token(principal={"tenant_id": "acme", "id": id, "type": "user"}, scopes=[*scopes])["token"]


class Backend(BaseHTTPRequestHandler):
    user = "u1"  # The id of the signed-in user.

    def do_GET(self) -> None:
        self.respond(issue(self.user, "session:read", "session:stop"))

    def do_POST(self) -> None:
        text = self.rfile.read(int(self.headers["content-length"])).decode()
        with Starcite(URL, issue(self.user, "session:create", "session:read", "session:post")) as user:
            chat = user.create()
            chat.append("message", {"text": text})
        self.respond(chat.id)

    def respond(self, body: str) -> None:
        self.send_response(200)
        self.send_header("cache-control", "no-store")  # A cache could pass the token to the next user.
        self.end_headers()
        self.wfile.write(body.encode())


ThreadingHTTPServer(("127.0.0.1", 3000), Backend).serve_forever()
