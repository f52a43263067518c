"""Serves /api/token and /api/message without a framework: env $(cat backend.env) python backend.py"""

import json
import os
from http.cookies import SimpleCookie
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from starcite import Session, Starcite, StarciteError

backend = Starcite("http://127.0.0.1:4000", os.environ["STARCITE_TOKEN"])


def page_token(user: str) -> str:
    scopes = ["session:read", "session:stop"]
    return backend.issue_token(principal={"tenant_id": "acme", "type": "user", "id": user}, scopes=scopes)["token"]


def send(user: str, id: str, text: str) -> None:
    chat = backend.open(id, owner={"type": "user", "id": user})
    chat.append("message", {"text": text})
    Thread(target=answer, args=[chat]).start()


def answer(chat: Session) -> None:
    with chat.run(takeover=True) as run:
        run.pipe(["You wrote: ", chat.turns()[-1]["content"]])  # Pipe your model's stream instead.


class Backend(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", "0")))
        # Trusts the name in a cookie, without a password. Replace this with your own sign-in.
        user = SimpleCookie(self.headers.get("cookie", "")).get("user")
        try:
            if user is None or not user.value:
                self.respond(401, "Sign in first")
            elif self.path == "/api/token":
                self.respond(200, page_token(user.value))
            elif self.path == "/api/message":
                message = json.loads(body)
                send(user.value, str(message["id"]), str(message["text"]))
                self.respond(202)
            else:
                self.respond(404, "Not found")
        except StarciteError as error:
            self.log_error("%s", error)
            self.respond(403 if error.code == "wrong_owner" else 500)

    def respond(self, status: int, body: str = "") -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())


ThreadingHTTPServer(("127.0.0.1", 3000), Backend).serve_forever()
