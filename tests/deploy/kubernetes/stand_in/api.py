"""A small client of Kubernetes' API."""

import http.client
import json
import ssl
from typing import Any

from runner.checks import Failure, expect, in_background

Object = dict[str, Any]

PORT = 6443
TOKEN = "only-inside-the-private-network"
# The API server signs its own certificate, and that of a node does not contain the address of its pod.
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname = False
UNVERIFIED.verify_mode = ssl.CERT_NONE


def request(method: str, path: str, body: Object | None = None) -> http.client.HTTPResponse:
    connection = http.client.HTTPSConnection("127.0.0.1", PORT, context=UNVERIFIED)
    kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind, "Connection": "close"}
    connection.request(method, path, None if body is None else json.dumps(body), headers)
    return connection.getresponse()


def call(method: str, path: str, body: Object | None = None) -> None:
    """Changes an object. It is no error if the object is gone, was replaced, or exists already."""
    with request(method, path, body) as response:
        text = response.read().decode()
        is_replaced = response.status == 422 and "metadata.uid" in text
        expect(response.status < 300 or response.status in (404, 409) or is_replaced, f"{method} {path}: {text}")


def path_of(resource: str, item: Object) -> str:
    return f"/api/v1/namespaces/{item['metadata']['namespace']}/{resource}/{item['metadata']['name']}"


def set_status(resource: str, item: Object, status: Object) -> None:
    call("PATCH", path_of(resource, item) + "/status", {"metadata": {"uid": item["metadata"]["uid"]}, "status": status})


class Mirror:
    """All objects of one kind, kept current by a watch."""

    def __init__(self, path: str) -> None:
        self.by_uid: dict[str, Object] = {}
        in_background(lambda: self._watch(path))

    def all(self) -> list[Object]:
        return list(self.by_uid.values())

    def find(self, namespace: str, name: str) -> Object | None:
        return next(
            (
                item
                for item in self.all()
                if (item["metadata"]["namespace"], item["metadata"]["name"]) == (namespace, name)
            ),
            None,
        )

    def _watch(self, path: str) -> None:
        for line in request("GET", f"{path}?watch=true&resourceVersion=0&timeoutSeconds=86400"):
            event = json.loads(line)
            expect(event.get("type") in ("ADDED", "MODIFIED", "DELETED"), f"watching {path}: {event}")
            uid = event["object"]["metadata"]["uid"]
            if event["type"] == "DELETED":
                del self.by_uid[uid]
            else:
                self.by_uid[uid] = event["object"]
        raise Failure(f"the watch of {path} has ended")
