"""An issuer of tokens, as docs/reference/auth.md describes it."""

from __future__ import annotations

import json
import time
from http.server import BaseHTTPRequestHandler

import jwt
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from jwt.algorithms import OKPAlgorithm

KEY = Ed25519PrivateKey.generate()
SCOPES = ["session:create", "session:read", "session:append", "session:delete", "auth:issue"]


def token(seconds: float) -> str:
    """A token of the backend."""
    claims = {"iss": "https://issuer.example", "aud": "starcite-api", "exp": int(time.time() + seconds)}
    claims.update(tenant_id="acme", sub="service:backend", scopes=SCOPES)
    return jwt.encode(claims, jwt.Key.load(KEY, "EdDSA"), "EdDSA", {"kid": "1"})


class Issuer(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        public = json.loads(OKPAlgorithm.to_jwk(KEY.public_key()))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"keys": [{**public, "kid": "1", "use": "sig", "alg": "EdDSA"}]}).encode())

    def log_message(self, format: str, *args: object) -> None:
        pass
