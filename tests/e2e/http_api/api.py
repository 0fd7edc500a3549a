"""Talks to the HTTP API like a script."""

import json
from collections.abc import Iterable, Iterator
from typing import Any

import requests
from harness import PATIENCE_SECONDS, Cluster, NotYet, wait_for

PASSWORD = "correct horse battery staple"


class Api:
    """The API of one node. The options are those of `requests`, and apply to each request."""

    def __init__(self, cluster: Cluster, node: int = 1, scheme: str = "http", **options: Any) -> None:
        self.url = f"{scheme}://{cluster.address('http', node)}/v1"
        self.options = options

    def send(self, method: str, path: str, **options: Any) -> requests.Response:
        return requests.request(method, self.url + path, timeout=PATIENCE_SECONDS, **self.options, **options)

    def call(self, method: str, path: str, status: int = 200, **options: Any) -> Any:
        response = self.send(method, path, **options)
        assert response.status_code == status, response.text
        return response.json()

    def refusal(self, status: int, method: str, path: str, **options: Any) -> str:
        return str(self.call(method, path, status, **options)["error"]["message"])

    def get(self, path: str, **query: object) -> Any:
        return self.call("GET", path, params=query or None)

    def post(self, path: str, **body: object) -> Any:
        return self.call("POST", path, json=body)

    def wait_for_success(self, method: str, path: str, **options: Any) -> Any:
        """Repeats a request that fails while the cluster creates or elects what it needs."""
        def attempt() -> requests.Response | NotYet:
            response = self.send(method, path, **options)
            return response if response.ok else NotYet(response.text)

        return wait_for(f"{method} {path} succeeds", attempt).json()

    def write(self, topic: str, values: Iterable[str], **fields: object) -> Any:
        return self.post(f"{topic}/records", records=[{"value": value, **fields} for value in values])

    def pages(self, path: str, **query: object) -> Iterator[Any]:
        yield (page := self.get(path, **query))
        while not page["is_at_end"]:
            yield (page := self.get(path, **{**query, "cursor": page["cursor"]}))

    def values(self, path: str, **query: object) -> list[str]:
        return [record["value"] for page in self.pages(path, **query) for record in page["records"]]

    def tail(self, path: str, last_event_id: str | None = None) -> Tail:
        response = self.send("GET", path, stream=True, headers={"Last-Event-ID": last_event_id})
        assert response.headers["content-type"] == "text/event-stream", response.text
        return Tail(response)


class Tail:
    def __init__(self, response: requests.Response) -> None:
        # None yields each chunk when it arrives. The annotation of `requests` leaves that value out.
        self.lines: Iterator[bytes] = response.iter_lines(chunk_size=None)  # type: ignore[call-overload]
        self.last_event_id: str | None = None

    def next_data(self) -> Any:
        fields = dict(line.decode().split(": ", 1) for line in iter(self.lines.__next__, b""))
        self.last_event_id = fields.get("id", self.last_event_id)
        return json.loads(fields["data"])

    def values(self, count: int) -> list[str]:
        values: list[str] = []

        def has_enough() -> bool:
            values.extend(record["value"] for record in self.next_data()["records"])
            return len(values) >= count

        wait_for(f"the tail has {count} records", has_enough)
        return values

    def failure(self) -> Any:
        error = wait_for("the tail fails", lambda: self.next_data().get("error"))
        assert not list(self.lines), "a failure ends the stream"
        return error


def user(secure: Cluster, admin: Api, name: str, **operations: str) -> Api:
    """Creates a user who may do one operation on each of the given topics."""
    admin.call("PUT", f"/users/{name}", json={"password": PASSWORD})
    for topic, operation in operations.items():
        rule = {"user": name, "resource": "RESOURCE_KIND_TOPIC", "name": topic, "operation": f"ACCESS_OPERATION_{operation}"}
        admin.call("PATCH", "/access-rules", json={"add": [rule]})
    return Api(secure, scheme="https", verify=admin.options["verify"], auth=(name, PASSWORD))
