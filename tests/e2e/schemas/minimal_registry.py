"""A source for imports that has only the paths which every registry has, and holds what Highwater would never accept."""

import json
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import SplitResult, parse_qs, unquote, urlsplit

SUBJECTS_PER_PAGE = 100


class MinimalRegistry(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.subjects: dict[str, dict[int, dict[str, object]]] = {}
        self.pages: dict[str, object] = {"/config": {"compatibilityLevel": "BACKWARD"}}
        self.authorization: str | None = None
        self.requests: list[str] = []
        # Is called once, before the request for its path is answered. It can return a status to fail with.
        self.before: dict[str, Callable[[], int | None]] = {}
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()

    def add(self, subject: str, version: int, schema_id: int, text: str, **fields: object) -> None:
        self.subjects.setdefault(subject, {})[version] = {"version": version, "id": schema_id, "schema": text, **fields}

    def find(self, url: SplitResult) -> object:
        match [unquote(segment) for segment in url.path.split("/")[1:]]:
            case ["subjects"]:
                [offset] = parse_qs(url.query).get("offset", ["0"])
                return sorted(self.subjects)[int(offset) :][:SUBJECTS_PER_PAGE]
            case ["subjects", subject, "versions"]:
                versions = self.subjects[subject].items()
                return [number for number, found in versions if "deleted=true" in url.query or "deleted" not in found] or None
            case ["subjects", subject, "versions", number]:
                return self.subjects[subject][int(number)]
        return self.pages.get(url.path)


class Handler(BaseHTTPRequestHandler):
    server: MinimalRegistry
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        url, login = urlsplit(self.path), self.headers["Authorization"]
        self.server.requests.append(url.path)
        if login != self.server.authorization:
            self.answer(401, {"message": f"{login} is wrong"})
        elif status := self.server.before.pop(url.path, lambda: None)():
            self.answer(status, {"message": "not now"})
        else:
            found = self.server.find(url)
            self.answer(404 if found is None else 200, found)

    def answer(self, status: int, value: object) -> None:
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass
