"""Issues a token for the signed-in user."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from starcite import Starcite

starcite = Starcite("http://127.0.0.1:4000", os.environ["STARCITE_TOKEN"])


class Backend(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        id = "u1"  # The id of the signed-in user.
        scopes = ["session:create", "session:read", "session:append"]
        issued = starcite.issue_token(principal={"tenant_id": "acme", "id": id, "type": "user"}, scopes=scopes)
        self.send_response(200)
        self.send_header("cache-control", "no-store")  # A cache could pass the token to the next user.
        self.end_headers()
        self.wfile.write(issued["token"].encode())


ThreadingHTTPServer(("127.0.0.1", 3000), Backend).serve_forever()
