"""A node is paused while it leads everything. Each call to another node that can be repeated succeeds at its successor."""

import os
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from harness import Cluster, wait_for

from http_api.api import Api

PARAMETERS = {
    "topic": "orders", "partition": "0", "group": "billing", "queue": "jobs", "subject": "orders", "version": "latest",
    "transactional_id": "payments", "node_id": "1", "kind": "queues",
}
# A path that ends like this is not played, although its method is not GET. A new route must be played, or be named here.
NOT_PLAYED = {
    "a second call could have another effect": [
        "/record", "/message", "/messages", "/members/{member}", "/groups/{group}", "-offsets", "/purge", "/redrive",
        "/requeue", "/reject", "/recover", "/abort", "/init", "/restore", "/restore-points", "/subjects/{subject}",
    ],
    "it changes only the metadata, like the calls of the next test": [
        "/topics", "/topics/{topic}", "/configs", "/partitions", "/undelete", "/queues", "/queues/{queue}", "/bindings",
        "/policies/{name}", "/definitions/{kind}", "-definitions", "/cluster/settings", "/nodes/{node_id}", "/mode", "/replace",
        "/reassignments", "/plan", "/cancel", "/unpin", "/users/{user}", "/revoke-certificates", "/access-rules", "/quotas",
    ],
    "it asks no leader": ["/writers", "/leader", "/verify", "/metric-history", "/lags"],
    "it reads or writes the registry like a call that is played": ["/find", "/check", "/encode", "/schemas/import", "/schemas/settings"],
    "it needs an open transaction": ["/end-transaction"],
}


def prepare(api):
    """Returns the calls that are not a plain GET, by their method and route."""
    api.post("/topics", name="orders", partitions=1, configs={"keyed": "true"})
    api.post("/topics", name="clicks", partitions=1)
    api.post("/topics", name="prices", partitions=1, configs={"cleanup.policy": "compact"})
    api.post("/queues", name="jobs")
    api.write("/topics/orders", ["a", "b"], key="ada")
    api.write("/topics/clicks", ["a", "b"])
    offsets = {"offsets": [{"topic": "orders", "offset": 1}]}
    api.post("/groups/billing/offsets", **offsets)
    api.post("/queues/jobs/messages", messages=[{"body": "job"}] * 3)
    api.post("/transactions/payments/init", timeout_ms=60_000)
    schema = {"definition": {"format": "AVRO", "text": '"string"'}}
    api.post("/subjects/orders/versions", **schema)
    first, second = (api.post("/queues/jobs/take?wait_ms=60000&hold_ms=600000")["message"]["receipt"] for _ in range(2))
    token = api.post("/groups/readers/poll", topics=["clicks"])["token"]
    return {
        ("POST", "/topics/{topic}/records"): ("/topics/clicks/records", {"token": api.post("/topics/clicks/writers")["token"], "records": [{"value": "c"}]}),
        ("POST", "/topics/{topic}/offsets"): ("/topics/orders/offsets", {"queries": [{"partition": 0, "place": "OFFSET_PLACE_LATEST"}]}),
        ("POST", "/topics/{topic}/delete-records"): ("/topics/clicks/delete-records", {"partitions": [{"partition": 0, "before_offset": 1}]}),
        ("POST", "/topics/{topic}/erase-key"): ("/topics/orders/erase-key", {"key": "bob", "expected_offset": 0}),
        ("POST", "/topics/{topic}/partitions/{partition}/compaction"): ("/topics/prices/partitions/0/compaction", None),
        ("GET", "/topics/{topic}/records?key"): ("/topics/orders/records?key=ada&only_key=true", None),
        ("GET", "/groups/{group}?include_lag"): ("/groups/billing?include_lag=true", None),
        ("POST", "/groups/{group}/offsets"): ("/groups/billing/offsets", offsets),
        ("POST", "/groups/{group}/poll"): ("/groups/readers/poll", {"topics": ["clicks"], "token": token}),
        ("POST", "/groups/{group}/commit"): ("/groups/readers/commit", {"token": token}),
        ("POST", "/queues/{queue}/take"): ("/queues/jobs/take?wait_ms=60000", None),
        ("POST", "/queues/{queue}/held/{receipt}/ack"): (f"/queues/jobs/held/{first}/ack", None),
        ("POST", "/queues/{queue}/held/{receipt}/extend"): (f"/queues/jobs/held/{second}/extend", None),
        ("POST", "/subjects/{subject}/versions"): ("/subjects/orders/versions", schema),
    }


def test_reads_and_idempotent_calls_outlast_the_pause_of_their_leader(tmp_path):
    with Cluster(tmp_path, 3, {"http.api": "true", "groups.shards": 1}) as nodes:
        api = Api(nodes)
        calls = prepare(api)
        endings = tuple(ending for endings in NOT_PLAYED.values() for ending in endings)
        for route, methods in api.get("/openapi.json")["paths"].items():
            route = route.removeprefix("/v1")
            for method in map(str.upper, methods):
                if method != "GET":
                    assert (method, route) in calls or route.endswith(endings), f"{method} {route} is not played"
                    continue
                path = re.sub(r"\{(\w+)}", lambda name: PARAMETERS[name[1]], route)
                # Some need further parameters, or a bucket, and a tail never ends.
                if not route.endswith("/tail") and api.send("GET", path).ok:
                    calls[method, route] = path, None
        for topic in ["orders", "clicks", "prices", "jobs", "__groups", "__highwater_schemas"]:
            wait_for(f"node 3 leads {topic}", lambda: nodes.attempt(f"partition transfer {topic}-0 --to 3").returncode == 0)

        def play(call):
            (method, route), (path, body) = call
            response = api.send(method, path, json=body)
            print(f"{time.monotonic() - paused_at:.1f} s: {method} {route}")
            # What describes each node is right to say that the paused one does not answer.
            has_errors = re.search(r'"errors?":\s*\[?\s*\{', response.text) and not route.startswith(("/cluster", "/nodes", "/connections"))
            return f"{method} {route}: {response.text}" if has_errors or not response.ok else None

        os.kill(nodes.pids()[2], signal.SIGSTOP)
        paused_at = time.monotonic()
        try:
            with ThreadPoolExecutor(len(calls)) as threads:
                failures = "".join(filter(None, threads.map(play, calls.items())))
            assert not failures, failures
        finally:
            os.kill(nodes.pids()[2], signal.SIGCONT)


def test_calls_for_the_metadata_go_on_soon_after_its_paused_leader_is_replaced(tmp_path):
    with Cluster(tmp_path, 3, {"http.api": "true"}) as nodes:
        nodes.wait_until_healthy()
        wait_for("all nodes vote", lambda: "voters 1,2,3" in nodes.run("cluster status"))
        paused = nodes.json("cluster describe")["controller_node_id"]
        api = Api(nodes, node=paused % 3 + 1)
        calls = [("GET", "/definitions/queues", None), ("GET", "/queues/missing", None)]
        calls += [("POST", "/topics", {"name": "orders", "replication_factor": 3}), ("POST", "/queues", {"name": "jobs"})]

        def play(method, path, body):
            status = api.send(method, path, json=body).status_code
            return status, time.monotonic()

        os.kill(nodes.pids()[paused - 1], signal.SIGSTOP)
        try:
            with ThreadPoolExecutor(len(calls)) as threads:
                played = [threads.submit(play, *call) for call in calls]
                wait_for("another node leads", lambda: int(api.get("/cluster").get("controller_node_id") or 0) not in (0, paused))
                elected_at = time.monotonic()
            statuses, ends = zip(*(call.result() for call in played))
            assert [status // 100 for status in statuses] == [2, 4, 2, 2]
            # The calls need about 0.1 s. The rest is for a busy machine.
            assert max(ends) - elected_at < 1.5, [end - elected_at for end in ends]
        finally:
            os.kill(nodes.pids()[paused - 1], signal.SIGCONT)
