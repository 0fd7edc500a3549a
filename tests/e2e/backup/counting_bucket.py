"""A bucket in memory on 127.0.0.1. It knows as much of S3 as restore points need, and counts the requests."""

import re
import sys
import threading
from collections import Counter
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

KEYS_PER_PAGE = 1000


class CountingBucket(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Request)
        self.url = f"s3://bucket?endpoint=http://127.0.0.1:{self.server_port}"
        self.objects: dict[str, bytes] = {}
        self.requests: list[str] = []
        self.last_head = ""
        self.is_throttled: Callable[[str], bool] = lambda key: False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A node that is killed resets its connections."""
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(request, client_address)

    def counts(self) -> Counter[str]:
        return Counter(self.requests.copy())


class Request(BaseHTTPRequestHandler):
    server: CountingBucket
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_PUT(self) -> None:
        body = self.body()
        if self.server.is_throttled(self.key()):
            return self.answer("refusal", 503, element("Error", element("Code", "SlowDown")).encode())
        self.server.objects[self.key()] = body
        self.answer("upload", 200, b"")

    def do_POST(self) -> None:
        keys = re.findall("<Key>([^<]+)</Key>", self.body().decode())
        for key in keys:
            self.server.objects.pop(key, None)
        self.answer("deletion", 200, element("DeleteResult", *(element("Deleted", element("Key", key)) for key in keys)).encode())

    def do_GET(self) -> None:
        stored = self.server.objects.get(self.key())
        if not self.key():
            self.answer("listing", 200, self.page().encode())
        elif stored is None:
            self.answer("download", 404, element("Error", element("Code", "NoSuchKey")).encode())
        elif wanted := re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", "")):
            start, end = int(wanted[1]), min(int(wanted[2]) + 1, len(stored))
            self.answer("download", 206, stored[start:end], ("Content-Range", f"bytes {start}-{end - 1}/{len(stored)}"))
        else:
            self.answer("download", 200, stored)

    def page(self) -> str:
        query = dict(parse_qsl(urlsplit(self.path).query))
        prefix, after = query.get("prefix", ""), query.get("continuation-token", "")
        keys = sorted(key for key in self.server.objects.copy() if key > after and key.startswith(prefix))
        details = element("Size", "0") + element("LastModified", "2000-01-01T00:00:00Z")
        parts = [element("Contents", element("Key", key), details) for key in keys[:KEYS_PER_PAGE]]
        if len(keys) > KEYS_PER_PAGE:
            parts.append(element("NextContinuationToken", keys[KEYS_PER_PAGE - 1]))
        return element("ListBucketResult", *parts)

    def key(self) -> str:
        return urlsplit(self.path).path.removeprefix("/bucket").lstrip("/")

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def answer(self, kind: str, status: int, body: bytes, *headers: tuple[str, str]) -> None:
        self.server.requests.append(kind)
        self.server.last_head = f"{self.requestline}\n{self.headers}"
        self.send_response(status)
        for name, value in [*headers, ("Content-Length", str(len(body))), ("ETag", '"0"'), ("Last-Modified", self.date_time_string())]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *arguments: object) -> None:
        pass


def element(name: str, *children: str) -> str:
    return f"<{name}>{''.join(children)}</{name}>"
