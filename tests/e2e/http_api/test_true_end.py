"""An answer that claims the end has every record that was acknowledged before the request."""

import contextlib
import http.client
import json

from harness import PATIENCE_SECONDS, DevCluster

from http_api.api import Api

READS = [
    "records?", "records?contains=v", "records?from=-10", "records?newest_first=true", "tail?from=earliest",
    "records?key=ada", "records?key=ada&newest_first=true", "records?key=ada&only_latest=true", "tail?key=ada&only_latest=true",
]


def first_page(response):
    if response.getheader("content-type") != "text/event-stream":
        return json.load(response)
    return json.loads(next(line for line in response if line.startswith(b"data: ")).removeprefix(b"data: "))


def test_a_leader_that_was_paused_and_replaced_claims_no_earlier_end(tmp_path):
    with DevCluster(tmp_path, 3) as nodes, contextlib.ExitStack() as stack:
        Api(nodes).post("/topics", name="accounts", partitions=1, configs={"keyed": "true"})
        Api(nodes).write("/topics/accounts", ["v0"], key="ada")
        leader = int(Api(nodes).get("/topics/accounts")["partitions"][0]["leader_node_id"])
        other = Api(nodes, leader % 3 + 1)
        write = {"token": other.post("/topics/accounts/writers")["token"], "records": [{"key": "ada", "value": "v1"}]}
        connections = {}
        for read in READS:
            connection = http.client.HTTPConnection(nodes.address("http", leader), timeout=PATIENCE_SECONDS)
            connections[read] = stack.enter_context(contextlib.closing(connection))
            connection.request("GET", "/v1/topics/accounts/records")
            connection.getresponse().read()
        nodes.fault("pause", leader)
        other.wait_for_success("POST", "/topics/accounts/records", json=write)
        # The requests wait in the sockets, so the node sees them before it hears of its successor.
        for read, connection in connections.items():
            connection.request("GET", f"/v1/topics/accounts/{read}")
        nodes.fault("resume", leader)
        for read, connection in connections.items():
            response = connection.getresponse()
            page = first_page(response)
            assert response.status in [200, 503], page
            if page.get("is_at_end"):
                assert "v1" in [record["value"] for record in page["records"]], read
