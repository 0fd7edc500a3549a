"""Replays the requests of RabbitMQ's tools. The statuses and fields are those of RabbitMQ 4.2."""

import json
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pika
import pytest
from harness import Cluster, free_ports, wait_for

from rabbitmq.brokers import PASSWORD, Management, confirming, drain, management, next_message, path

NOT_FOUND = {"error": "Object Not Found", "reason": "Not Found"}
LEADERS = "/health/checks/quorum-queues-without-elected-leaders"
ALL = {"configure": ".*", "write": ".*", "read": ".*"}
MESSAGE = {"routing_key": "jobs", "payload": "hello", "payload_encoding": "string", "properties": {}}
TAKE = {"count": 10, "ackmode": "ack_requeue_false", "encoding": "auto"}


@pytest.fixture
def api(broker):
    return management(broker)


def status(api, method, target, body=None, **options):
    return api.send(method, target, json=body, **options).status_code


def names(items):
    return [item["name"] for item in items]


def fill(channel, **lengths):
    for queue, length in lengths.items():
        channel.queue_declare(queue, durable=True)
        for number in range(length):
            channel.basic_publish("", queue, str(number))


def test_nservicebus_checks_the_broker_and_raises_the_delivery_limit(api, host, channel):
    overview = api.get("/overview")
    assert overview["rabbitmq_version"].startswith("4.")
    assert overview["disable_stats"] is False
    assert {flag["name"]: flag["state"] for flag in api.get("/feature-flags")}["stream_queue"] == "enabled"
    queue = path("queues", host, "Sales")
    assert api.send("GET", queue).json() == NOT_FOUND
    channel.queue_declare("Sales", durable=True, arguments={"x-queue-type": "quorum"})
    found = api.get(queue)
    # RabbitMQ has 20. Here, that default needs a dead-letter exchange.
    assert (found["type"], found["delivery_limit"], found["effective_policy_definition"]) == ("quorum", "unlimited", {})

    policy = {"pattern": "^Sales$", "apply-to": "quorum_queues", "definition": {"delivery-limit": 100000}, "priority": 0}
    api.put(path("policies", host, "nsb.Sales.delivery-limit"), **policy)
    [found] = api.get(f"/queues/{host}/", page=1, page_size=100)["items"]
    assert (found["policy"], found["delivery_limit"]) == ("nsb.Sales.delivery-limit", 100000)
    assert found["effective_policy_definition"] == policy["definition"]

    channel.exchange_declare("Sales", "fanout")
    channel.queue_bind("Sales", "Sales", "")
    channel.exchange_bind("Sales", "amq.topic", "#.Sales")
    assert [(one["source"], one["properties_key"]) for one in api.get(f"{queue}/bindings")] == [("", "Sales"), ("Sales", "~")]
    [binding] = api.get(f"/exchanges/{host}/Sales/bindings/destination")
    assert (binding["destination_type"], binding["properties_key"]) == ("exchange", "%23.Sales")


def test_keda_flower_and_the_exporter_see_counts_and_rates(api, host, channel):
    fill(channel, jobs=3, jobs_slow=1, other=2)
    next_message(channel, "jobs", auto_ack=False)
    counts = {"messages": 3, "messages_ready": 2, "messages_unacknowledged": 1, "consumers": 0}
    queue = api.get(f"/queues/{host}/jobs")
    assert queue.items() >= counts.items()
    assert (queue["message_stats"]["publish"], queue["message_stats"]["deliver_get"]) == (3, 1)
    wait_for("a rate", lambda: api.get(f"/queues/{host}/jobs")["message_stats"]["publish_details"]["rate"] > 0)
    page = api.get(f"/queues/{host}", page=1, use_regex="true", pagination="false", name="^JOBS", page_size=100)
    assert (page["page_count"], [item["messages"] for item in page["items"]]) == (1, [3, 1])
    assert [item["messages"] for item in api.get("/queues/") if item["vhost"] == host] == [3, 1, 2]
    assert api.get(f"/vhosts/{host}")["messages"] == 6
    assert api.get("/overview")["queue_totals"]["messages"] >= 6
    assert api.get(f"/exchanges/{host}/amq.default")["message_stats"]["publish_in"] == 6

    [node] = api.call("GET", "/nodes?sort=", headers={"Accept": "application/bert, application/json;q=0.1"})
    assert (node["running"], node["disk_free_alarm"], node["partitions"]) == (True, False, [])
    assert node["disk_free"] > node["disk_free_limit"]
    assert queue["members"] == queue["online"] == [queue["node"]] == [node["name"]]
    assert api.get("/shovels") == api.get("/federation-links") == []


def test_lists_are_filtered_sorted_paged_and_projected(api, host, channel):
    long = "a" * 60
    fill(channel, **{long: 1}, b=10, c=2)
    queues = f"/queues/{host}"
    assert api.get(queues, page=2, page_size=2, columns="name,arguments.x-queue-type,no.such") == {
        "items": [{"name": "c", "arguments": {"x-queue-type": "classic"}}],
        "page": 2, "page_size": 2, "page_count": 2, "item_count": 1, "filtered_count": 3, "total_count": 3,
    }
    fullest = api.get(queues, sort="messages", sort_reverse="true", columns="name", page=1, page_size=2)
    assert fullest["items"] == [{"name": "b"}, {"name": "c"}]
    assert api.get(queues, page=1, name=".")["items"] == []
    backtracking = quote(r"^(a|aa)+\1(?!$)b")
    for query in ("page=0", "page=9", "page=x", "page=1&page_size=501", "page=1&use_regex=true&name=(",
                  f"page=1&use_regex=true&name={backtracking}"):
        assert status(api, "GET", f"{queues}?{query}") == 400, query


def test_terraform_reads_back_what_it_writes_and_deletes_it(api):
    policy = {"pattern": "^a", "apply-to": "queues", "priority": 1, "definition": {"max-length": 5}}
    objects = {
        "/vhosts/terra%2Fform": {"description": "managed", "default_queue_type": "quorum"},
        "/users/terraform": {"tags": ["management", "own"]},
        "/permissions/terra%2Fform/terraform": ALL,
        "/exchanges/terra%2Fform/x": {"type": "headers", "durable": True, "arguments": {"own": [1, {"a": True}]}},
        "/queues/terra%2Fform/a%2Fb+c": {"durable": True, "arguments": {"x-queue-type": "classic", "own": 1}},
        "/policies/terra%2Fform/p": policy,
        "/operator-policies/terra%2Fform/p": policy,
    }
    for target, body in objects.items():
        assert [status(api, "PUT", target, body) for _ in range(2)] == [201, 204], target
        assert api.get(target).items() >= body.items()
    api.put("/vhost-limits/terra%2Fform/max-queues", value=7)
    assert api.get("/vhost-limits/terra%2Fform") == [{"vhost": "terra/form", "value": {"max-queues": 7}}]
    api.put("/topic-permissions/terra%2Fform/terraform", exchange="amq.topic", write="^a", read="")
    assert [one["write"] for one in api.get("/topic-permissions/terra%2Fform/terraform")] == ["^a"]

    source = "/bindings/terra%2Fform/e/x/q/"
    bindings = [{"routing_key": key, "arguments": arguments} for key in ("", "a.#/ ~+") for arguments in ({}, {"a": 1})]
    places = [api.send("POST", f"{source}a%2Fb+c", json=binding).headers["location"] for binding in bindings]
    assert places[::2] == ["a%2Fb%2Bc/~", "a%2Fb%2Bc/a.%2523%252F%2B%257E%252B"]
    objects |= {source + place: binding for place, binding in zip(places, bindings, strict=True)}
    for target, body in reversed(objects.items()):
        assert api.get(target).items() >= body.items()
        assert [status(api, "DELETE", target) for _ in range(2)] == [204, 404], target
        assert api.send("GET", target).json() == NOT_FOUND


def test_bad_requests_get_rabbitmqs_statuses_and_change_nothing(api, host, channel):
    fill(channel, jobs=1)
    publish = f"/exchanges/{host}/amq.default/publish"
    for expected, method, target, body in [
        (400, "PUT", f"/queues/{host}/jobs", {"durable": False}),
        (400, "PUT", f"/queues/{host}/new", []),
        (400, "DELETE", f"/queues/{host}/jobs?if-empty=true", None),
        (400, "PUT", f"/parameters/shovel/{host}/s", {"value": {}}),
        (400, "PUT", f"/permissions/{host}/nobody", ALL),
        (400, "POST", f"/queues/{host}/jobs/get", TAKE | {"encoding": "hex"}),
        (400, "POST", publish, MESSAGE | {"properties": {"type": "x" * 256}}),
        (400, "POST", publish, MESSAGE | {"properties": {"user_id": "another"}}),
        (401, "PUT", f"/queues/{host}/amq.own", {}),
        (401, "DELETE", f"/exchanges/{host}/amq.direct", None),
        (404, "PUT", "/queues/nowhere/jobs", {}),
        (404, "PUT", "/queues//jobs", {}),
        (404, "POST", f"/bindings/{host}/e/amq.direct/q/missing", {}),
        (404, "POST", f"/exchanges/{host}/missing/publish", MESSAGE),
        (405, "POST", "/overview", None),
    ]:
        assert status(api, method, target, body) == expected, (method, target, body)
    assert api.get(f"/queues/{host}", columns="name,messages") == [{"name": "jobs", "messages": 1}]


def test_rabbitmqadmin_publishes_looks_rejects_and_purges(api, host, channel):
    fill(channel, dead=0)
    channel.queue_declare("jobs", durable=True, arguments={
        "x-queue-type": "quorum", "x-delivery-limit": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
    })
    publish, get = f"/exchanges/{host}/amq.default/publish", f"/queues/{host}/jobs/get"
    properties = {"delivery_mode": 2, "type": "order", "timestamp": 5, "headers": {"a": [1, {"b": 1.5}]}}
    assert api.post(publish, **MESSAGE | {"routing_key": "nobody"}) == {"routed": False}
    assert api.post(publish, **MESSAGE | {"properties": properties}) == {"routed": True}
    api.post(publish, **MESSAGE | {"payload": "/w==", "payload_encoding": "base64"})
    for _ in range(3):
        first, second = api.post(get, **TAKE | {"ackmode": "ack_requeue_true", "truncate": 4})
        assert first.items() >= {"payload": "hell", "payload_bytes": 5, "message_count": 1, "properties": properties}.items()
        assert second.items() >= {"payload": "/w==", "payload_encoding": "base64", "message_count": 0}.items()
    assert len(api.post(get, **TAKE | {"count": "1", "ackmode": "reject_requeue_false"})) == 1
    assert [len(api.post(get, **TAKE)) for _ in range(2)] == [1, 0]
    assert drain(channel, "dead") == [b"hello"]
    api.post(publish, **MESSAGE)
    api.delete(f"/queues/{host}/jobs/contents")
    assert api.get(f"/queues/{host}/jobs")["messages"] == 0


def test_definitions_of_a_host_can_be_uploaded_as_a_form(api, broker, host, new_host, channel):
    fill(channel, jobs=0)
    exported, copy = api.get(f"/definitions/{host}"), new_host(broker)
    assert api.post(f"/definitions/{copy}?dry_run=true", **exported)["changes"] == 1
    assert api.get(f"/queues/{copy}") == []
    assert status(api, "POST", f"/definitions/{copy}", files={"file": json.dumps(exported)}) == 204
    assert names(api.get(f"/queues/{copy}")) == ["jobs"]


def test_any_node_lists_consumers_and_closes_a_connection(trio, new_host, connect):
    api, host = management(trio), new_host(trio)
    opened = [connect(trio, host, node=node, client_properties={"connection_name": f"worker-{node}"}) for node in (2, 3)]
    for tag, connection in zip("ab", opened, strict=True):
        channel = connection.channel()
        channel.queue_declare("jobs", durable=True, arguments={"x-single-active-consumer": True})
        channel.basic_qos(prefetch_count=7)
        channel.basic_consume("jobs", print, consumer_tag=tag)

    def active():
        return {consumer["consumer_tag"]: consumer["active"] for consumer in api.get(f"/consumers/{host}")}

    wait_for("the first consumer is active", lambda: active() == {"a": True, "b": False})
    assert [one["prefetch_count"] for one in api.get(f"/vhosts/{host}/channels")] == [7, 7]
    first, _ = api.get(f"/vhosts/{host}/connections")
    assert (first["client_properties"]["connection_name"], first["channels"]) == ("worker-2", 1)
    api.call("DELETE", path("connections", first["name"]), headers={"X-Reason": "maintenance"})
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="CONNECTION_FORCED - maintenance"):
        wait_for("the connection ends", opened[0].process_data_events)
    wait_for("the second consumer takes over", lambda: active() == {"b": True})


def test_an_unreachable_queue_never_looks_empty(trio):
    trio.run("topic create stranded --partitions 1 --replication-factor 1")
    trio.run("queue create stranded")
    queue = "/queues/%2F/stranded"
    management(trio).put("/queues/%2F/replicated", durable=True)
    management(trio).post("/exchanges/%2F/amq.default/publish", **MESSAGE | {"routing_key": "stranded"})
    killed = trio.kill_leader("stranded")
    api = management(trio, node=killed % 3 + 1)
    try:
        assert status(api, "GET", queue) == 503
        wait_for("other queues are counted", lambda: api.send("GET", "/queues?page=1&name=replicated").ok)
        counting = ["/queues/", "/queues/%2F?page=1&use_regex=true&name=ed$", "/vhosts", "/overview?columns=queue_totals"]
        with ThreadPoolExecutor(8) as pool:
            overview, bare = pool.submit(api.get, "/overview"), pool.submit(api.get, queue, disable_stats="true")
            assert list(pool.map(lambda target: status(api, "GET", target), counting)) == [503] * len(counting)
        assert overview.result()["queue_totals"]["messages"] == "unknown"
        assert bare.result()["state"] == "down"
        assert "stranded" in names(api.get("/queues", columns="name,durable"))
        assert [node["running"] for node in api.get("/nodes")] == [node != killed for node in trio.nodes]
        assert "replicated" in names(api.send("GET", "/health/checks/node-is-quorum-critical").json()["queues"])
        assert names(api.send("GET", f"{LEADERS}/vhost/%2F/pattern/^strand").json()["queues"]) == ["stranded"]
        assert api.get(f"/nodes/highwater@node-{killed}/memory") == {"memory": None}
    finally:
        trio.start_node(killed)
        trio.wait_until_healthy()
    assert wait_for("the queue is back", lambda: api.send("GET", queue)).json()["messages"] == 1
    api.delete(queue)
    api.delete("/queues/%2F/replicated")
    trio.run("topic delete stranded --yes")


def test_tags_and_permissions_decide_what_a_user_can_do(guarded, new_host, connect):
    admin, host, foreign = management(guarded), new_host(guarded), new_host(guarded)
    tags = ["none", "management", "policymaker", "monitoring", "administrator"]
    for tag in tags:
        admin.put(f"/users/api-{tag}", password=PASSWORD, tags=tag)
        admin.put(f"/permissions/{host}/api-{tag}", **ALL | {"configure": "^jobs$"})
    admin.put(f"/queues/{foreign}/jobs")
    users = {tag: management(guarded, f"api-{tag}") for tag in tags}
    connect(guarded, host, "api-none")
    [opened] = wait_for("the connection is listed", lambda: admin.get(f"/vhosts/{host}/connections"))
    assert users["management"].get("/connections") == users["management"].get("/queues") == []
    for method, target, body, allowed in [
        ("GET", "/overview", None, tags[1:]),
        ("PUT", f"/queues/{host}/jobs", {}, tags[1:]),
        ("POST", f"/exchanges/{host}/amq.default/publish", MESSAGE, tags[1:]),
        ("POST", f"/queues/{host}/jobs/get", TAKE, tags[1:]),
        ("PUT", f"/queues/{host}/other", {}, []),
        ("POST", f"/queues/{foreign}/jobs/get", TAKE, []),
        ("DELETE", f"/queues/{foreign}/jobs", None, []),
        ("PUT", f"/policies/{host}/p", {"pattern": "x", "definition": {"max-length": 1}}, ["policymaker", "administrator"]),
        ("GET", "/nodes", None, tags[3:]),
        ("GET", path("connections", opened["name"]), None, tags[3:]),
        ("DELETE", path("connections", opened["name"]), None, tags[4:]),
        ("GET", "/users", None, tags[4:]),
        ("PUT", "/vhosts/api-own", None, tags[4:]),
        ("PUT", "/queues/api-own/jobs", {}, tags[4:]),
    ]:
        for tag, user in users.items():
            assert status(user, method, target, body) in ((200, 201, 204) if tag in allowed else (401,)), (tag, target)
    assert users["monitoring"].get("/whoami") == {"name": "api-monitoring", "tags": ["monitoring"]}
    assert status(users["administrator"], "GET", "/overview", auth=None) == 401
    expiry = "/health/checks/certificate-expiration"
    assert [status(admin, "GET", f"{expiry}/{within}") for within in ("1/days", "100/years")] == [200, 503]


def test_a_foreign_page_changes_nothing_but_a_tool_may_use_any_name(api, host):
    rebound = {"Host": "other.example", "Origin": "http://other.example"}
    for headers in ({"Origin": "http://other.example"}, {"Sec-Fetch-Site": "cross-site"}, rebound):
        assert status(api, "POST", f"/definitions/{host}", {"queues": [{"name": "jobs"}]}, headers=headers) == 403
    assert api.call("GET", f"/queues/{host}", headers={"Host": "rabbitmq:15672"}) == []


def test_the_second_port_passes_the_health_checks(tmp_path):
    [port] = free_ports(1)
    with Cluster(tmp_path, 1, {"http.api": "true", "listen.management": f"127.0.0.1:{port}"}):
        api = Management(f"http://127.0.0.1:{port}/api")
        assert api.get("/aliveness-test/%2F") == {"status": "ok"}
        for check in ("alarms", "virtual-hosts", "node-is-quorum-critical", f"port-listener/{port}", "protocol-listener/amqp091"):
            assert api.get(f"/health/checks/{check}")["status"] == "ok"
        for check in ("port-listener/1", "protocol-listener/mqtt"):
            assert status(api, "GET", f"/health/checks/{check}") == 503


def test_telegraf_and_nagios_get_their_figures_and_their_realm(api, guarded):
    [node] = api.get("/nodes")
    assert api.get(f"/nodes/{node['name']}/memory")["memory"]["total"]["rss"] >= 0
    assert all(node[f"{kind}_used"] / node[f"{kind}_total"] < 1 for kind in ["proc", "fd", "sockets"])
    assert api.get("/exchanges/%2F/amq.direct", msg_rates_age=60)["message_stats"]["publish_in_details"]["avg_rate"] >= 0
    challenge = management(guarded, "nagios").send("GET", "/overview", auth=None)
    assert challenge.headers["WWW-Authenticate"] == 'Basic realm="RabbitMQ Management"'


def test_a_node_passes_the_health_checks_until_it_reaches_its_connection_limit(tmp_path, connect):
    with Cluster(tmp_path, 1, {"http.api": "true", "limits.connections": 16}) as node:
        api, of_limit = management(node), ["below-node-connection-limit", "ready-to-serve-clients"]
        fill(confirming(connect(node)), jobs=1)
        for check in [*of_limit, "metadata-store/initialized/with-data", "reached-target-cluster-size"]:
            assert api.get(f"/health/checks/{check}") == {"status": "ok"}
        for scope in ["all-vhosts/", "all-vhosts/pattern/j.*", "vhost/%2F/", "vhost/%2F/pattern/j.*"]:
            assert api.get(f"{LEADERS}/{scope}") == {"status": "ok"}
        for _ in range(15):
            connect(node)
        assert [status(api, "GET", f"/health/checks/{check}") for check in of_limit] == [503, 503]


def test_a_declaration_with_huge_arguments_keeps_those_with_an_effect(broker, host, channel):
    of_queue, of_exchange = {"x-queue-type": "quorum", "x-max-length": 5}, {"alternate-exchange": "rest"}
    for _ in range(2):
        channel.queue_declare("described", durable=True, arguments=of_queue | {"schema": "x" * 5000})
        channel.exchange_declare("described", arguments=of_exchange | {"schema": "x" * 5000})
    stored = [management(broker).get(path(kind, host, "described"))["arguments"] for kind in ["queues", "exchanges"]]
    assert stored == [of_queue, of_exchange]
