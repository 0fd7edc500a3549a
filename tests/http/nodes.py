"""Runs the binary, and talks to it like a script."""

import contextlib
import json
import os
import re
import subprocess
import time

import requests

# `serve` would refuse these variables as unknown settings.
OPTIONS = {name: os.environ.pop(name) for name in list(os.environ) if name.startswith("HIGHWATER_")}
BINARY = OPTIONS["HIGHWATER_BINARY"]
PATIENCE_SECONDS = 90
PASSWORD = "correct horse battery staple"
# In the banner of `dev`, and in the log of `serve`.
HTTP_ADDRESS = re.compile(r"http(?:://|=)([\d.]+:\d+)(?:/\w+z| )")


def until(condition):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.05)
    return result


def dev(folder, *options):
    return running(folder, "dev", "--data", folder / "data", "--port=0", *options)


@contextlib.contextmanager
def running(folder, *arguments):
    log = folder / "log"
    with log.open("w") as output, subprocess.Popen([BINARY, *arguments], stdout=output, stderr=output) as process:
        try:
            until(lambda: HTTP_ADDRESS.search(log.read_text()) or process.poll() is not None)
            assert process.poll() is None, log.read_text()
            yield Nodes(folder / "data", log.read_text())
        finally:
            process.terminate()
    for file in [log, *folder.glob("data/*.log")]:
        assert "panicked" not in file.read_text(), file.read_text()


def user(secure, admin, name, **operations):
    """Creates a user who may do one operation on each of the given topics."""
    admin.call("PUT", f"/users/{name}", json={"password": PASSWORD})
    for topic, operation in operations.items():
        rule = {"user": name, "resource": "RESOURCE_KIND_TOPIC", "name": topic, "operation": f"ACCESS_OPERATION_{operation}"}
        admin.call("PATCH", "/access-rules", json={"add": [rule]})
    return secure.api(scheme="https", verify=admin.options["verify"], auth=(name, PASSWORD))


class Nodes:
    def __init__(self, data, banner):
        self.data = data
        self.addresses = HTTP_ADDRESS.findall(banner)
        self.grpc = re.search(r"127\.0\.0\.1:\d+", banner)[0]

    def api(self, node=1, scheme="http", **options):
        return Api(f"{scheme}://{self.addresses[node - 1]}/v1", options)

    def command(self, *arguments, input=None):
        environment = {**os.environ, "HIGHWATER_SERVER": self.grpc}
        return subprocess.check_output([BINARY, *arguments], input=input, text=True, env=environment)


class Api:
    def __init__(self, url, options):
        self.url, self.options = url, options

    def send(self, method, path, **options):
        return requests.request(method, self.url + path, timeout=PATIENCE_SECONDS, **self.options, **options)

    def call(self, method, path, status=200, **options):
        response = self.send(method, path, **options)
        assert response.status_code == status, response.text
        return response.json()

    def refusal(self, status, method, path, **options):
        return self.call(method, path, status, **options)["error"]["message"]

    def get(self, path, **query):
        return self.call("GET", path, params=query or None)

    def post(self, path, **body):
        return self.call("POST", path, json=body)

    def write(self, topic, values, **fields):
        return self.post(f"{topic}/records", records=[{"value": value, **fields} for value in values])

    def pages(self, path, **query):
        yield (page := self.get(path, **query))
        while not page["is_at_end"]:
            yield (page := self.get(path, **{**query, "cursor": page["cursor"]}))

    def values(self, path, **query):
        return [record["value"] for page in self.pages(path, **query) for record in page["records"]]

    def tail(self, path, last_event_id=None):
        response = self.send("GET", path, stream=True, headers={"Last-Event-ID": last_event_id})
        assert response.headers["content-type"] == "text/event-stream", response.text
        return Tail(response)


class Tail:
    def __init__(self, response):
        self.lines = response.iter_lines(chunk_size=None)
        self.last_event_id = None

    def next_data(self):
        fields = dict(line.decode().split(": ", 1) for line in iter(self.lines.__next__, b""))
        self.last_event_id = fields.get("id", self.last_event_id)
        return json.loads(fields["data"])

    def values(self, count):
        values = []
        until(lambda: values.extend(record["value"] for record in self.next_data()["records"]) or len(values) >= count)
        return values

    def failure(self):
        error = until(lambda: self.next_data().get("error"))
        assert not list(self.lines), "a failure ends the stream"
        return error
