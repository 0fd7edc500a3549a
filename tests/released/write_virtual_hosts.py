"""The part of `write-data` that fills two virtual hosts. Both have a queue `emails`, as `/` does."""

from pathlib import Path

from harness import Cluster
from node_calls import call, save_json

HOSTS = ["shop", "office"]
SHARDS = {"small": "1", "large": "2"}
# The export also names the program's version and the cluster, which change.
DEFINITIONS = ["vhosts", "users", "permissions", "topic_permissions", "parameters", "policies", "queues", "exchanges", "bindings"]


def declare(node: Cluster) -> None:
    objects = {
        "vhosts/shop": {"description": "The web shop", "tags": ["production"], "default_queue_type": "quorum"},
        "vhosts/office": {},
        "vhost-limits/office/max-queues": {"value": 1},
        "users/mailer": {"password": "only for tests", "tags": ["management"]},
        "user-limits/mailer/max-channels": {"value": 20},
        "permissions/shop/mailer": {"configure": "", "write": "^amq", "read": "^emails$"},
        "topic-permissions/shop/mailer": {"exchange": "amq.topic", "write": "^mail", "read": ""},
        "policies/shop/retries": {"pattern": "^emails", "apply-to": "queues", "priority": 3, "definition": {"delivery-limit": 4}},
        "operator-policies/shop/bounded": {"pattern": "^emails", "apply-to": "queues", "definition": {"max-length": 500}},
        **{f"queues/{host}/emails": {"durable": True, "arguments": {"owner": host}} for host in HOSTS},
        "queues/shop/events": {"durable": True, "arguments": {"x-queue-type": "stream"}},
        "exchanges/shop/spread": {"type": "x-consistent-hash", "durable": True},
        **{f"queues/shop/{queue}": {"durable": True} for queue in SHARDS},
    }
    for path, body in objects.items():
        call(node, "PUT", f"/api/{path}", body)
    for host, queue in [("shop", "emails"), ("shop", "events"), ("office", "emails")]:
        call(node, "POST", f"/api/bindings/{host}/e/amq.topic/q/{queue}", {"routing_key": "mail.*"})
    for queue, weight in SHARDS.items():
        call(node, "POST", f"/api/bindings/shop/e/spread/q/{queue}", {"routing_key": weight})
    for key in "abcdefghijkl":
        publish(node, "shop/spread", key, key)
    send(node, "finished")
    for host in HOSTS:
        node.run(f"queue take emails --vhost {host} --count 1")


def publish(node: Cluster, exchange: str, key: str, body: str) -> None:
    message = {"routing_key": key, "payload": body, "payload_encoding": "string", "properties": {}}
    assert call(node, "POST", f"/api/exchanges/{exchange}/publish", message)["routed"]


def send(node: Cluster, label: str) -> None:
    for host in HOSTS:
        publish(node, f"{host}/amq.topic", "mail.sent", f"{label} {host}")


def save(node: Cluster, folder: Path, *labels: str) -> None:
    """`labels` are those of the messages that wait in the queues `emails`."""
    exported = call(node, "GET", "/api/definitions")
    responses = {"/api/definitions": {kind: exported[kind] for kind in DEFINITIONS}}
    shards = {queue: [value for _, value in node.records(f"_queue.-vshop.{queue}")] for queue in SHARDS}
    assert all(shards.values()), shards
    save_json(folder / "virtual-hosts.json", {"responses": responses, "waiting": labels, "shards": shards})
