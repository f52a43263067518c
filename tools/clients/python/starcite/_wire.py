"""The bytes of HTTP/1.1 for requests that need no proxy. Nothing here does IO.

httpx takes several times as long for a request as all the rest of an append."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import urlencode
from urllib.request import getproxies

import httpx

from ._core import Response

try:
    import httptools
except ImportError:
    # It is compiled, so it fails in a bundle that was built on another platform, as for a serverless function.
    _HAS_PARSER = False
else:
    _HAS_PARSER = True

#: The limit for what precedes a response's body, as in httpx.
HEAD_BYTES_MAX = 100 * 1024
LAST_CHUNK = b"0\r\n\r\n"


class Origin:
    """Where the requests for one URL go."""

    def __init__(self, url: str) -> None:
        parsed = httpx.URL(url)
        self.url, self.host, self.has_tls = url, parsed.raw_host.decode(), parsed.scheme == "https"
        self.port = parsed.port or (443 if self.has_tls else 80)
        self._authority, self._prefix = parsed.netloc.decode(), parsed.raw_path.decode().rstrip("/")
        is_plain = parsed.scheme in ("http", "https") and self.host and not parsed.userinfo
        #: Whether the client connects by itself. httpx handles proxies, passwords and invalid URLs.
        self.is_direct = _HAS_PARSER and bool(is_plain) and not _may_have_proxy(parsed)

    def head(self, method: str, path: str, query: Mapping[str, str] | None, headers: Mapping[str, str]) -> bytes:
        """The caller has quoted the path, and has checked that the headers are printable."""
        target = f"{path}?{urlencode(query)}" if query else path
        lines = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
        return f"{method} {self._prefix}{target} HTTP/1.1\r\nhost: {self._authority}\r\n{lines}\r\n".encode()


def _may_have_proxy(url: httpx.URL) -> bool:
    """Knows only the common forms of `no_proxy`. For any other, httpx decides."""
    proxies = getproxies()
    if url.scheme not in proxies and "all" not in proxies:
        return False
    names = [name.strip() for name in proxies.get("no", "").split(",")]
    suffixes = tuple("." + name.removeprefix(".") for name in names if name[-1:].isalpha() and name != "localhost")
    return not ("*" in names or url.host in names or url.host.endswith(suffixes))


def chunk(data: bytes) -> bytes:
    """A part of a streamed body. It must not be empty."""
    return b"%x\r\n%s\r\n" % (len(data), data)


class ResponseReader:
    """Reads the responses of one connection. llhttp calls the methods whose names begin with `on_`."""

    def __init__(self) -> None:
        self._parser = httptools.HttpResponseParser(self)
        #: Whether the connection can take another request.
        self.keeps_alive = False
        #: Each `set-cookie` that the caller has not taken yet.
        self.cookies: list[bytes] = []
        self._reset()

    def _reset(self) -> None:
        #: Zero until the head is complete.
        self._status = 0
        self._headers: dict[str, str] = {}
        self._body: list[bytes] = []
        self._head_bytes = 0
        self._is_complete = False

    def feed(self, data: bytes) -> Response | None:
        """The response, if these bytes complete it. No bytes stand for the end of the connection."""
        if not data:
            if not self._status or "content-length" in self._headers or "transfer-encoding" in self._headers:
                raise httpx.RemoteProtocolError("the connection ended without a complete response")
            self.keeps_alive, self._is_complete = False, True
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            if not self._is_complete:
                raise httpx.RemoteProtocolError(f"the response is invalid: {error}") from error
            self.keeps_alive = False

        if not self._status:
            self._head_bytes += len(data)
            if self._head_bytes > HEAD_BYTES_MAX:
                raise httpx.RemoteProtocolError(f"the response's head exceeds {HEAD_BYTES_MAX} bytes")
        if not self._is_complete:
            return None
        status, headers, content = self._status, self._headers, b"".join(self._body)
        self._reset()
        if encoding := headers.get("content-encoding"):
            content = httpx.Response(status, headers={b"content-encoding": encoding.encode()}, content=content).content
        return Response(status, headers, content)

    def on_message_begin(self) -> None:
        if self._is_complete:
            # This stops the parser. The next request must not get these bytes as its response.
            raise ValueError("a second response")

    def on_header(self, name: bytes, value: bytes) -> None:
        # Later ones are trailers.
        if self._status:
            return
        if (key := name.decode("latin-1").lower()) == "set-cookie":
            self.cookies.append(value)
        else:
            self._headers[key] = value.decode("latin-1").rstrip()

    def on_headers_complete(self) -> None:
        if (status := self._parser.get_status_code()) < 200:
            # The real response follows an informational one.
            self._headers.clear()
        else:
            self._status, self.keeps_alive = status, self._parser.should_keep_alive()

    def on_body(self, data: bytes) -> None:
        self._body.append(data)

    def on_message_complete(self) -> None:
        self._is_complete = self._status != 0
