"""Every block of commands on the pages for operators runs as printed, and has the effect that the page describes.

tests/deploy has the commands for containers, and deploy/check-packages those that need root.
"""

import json
import shutil
import time
from contextlib import closing
from datetime import UTC, datetime

import pytest
from harness import BINARY, ROOT, Program, wait_for

from manual.terminal import Operator, Page

EXAMPLE_TIME = "2026-01-31T12:00"


@pytest.fixture
def operator(tmp_path):
    with closing(Operator(tmp_path)) as typing:
        yield typing


def nothing():
    pass


def soon():
    return datetime.fromtimestamp(time.time() + 2, UTC).strftime("%Y-%m-%dT%H:%M:%S")


def test_every_page_for_operators_is_followed():
    with_commands = {path.name for path in (ROOT / "docs/operate").iterdir() if Page(f"operate/{path.name}").untaken()}
    source = (ROOT / "tests/e2e/manual/test_procedures.py").read_text()
    # The only block of rights.md is for kubectl.
    assert {name for name in with_commands if f'Page("operate/{name}")' not in source} == {"containers.md", "rights.md"}


def test_install(operator):
    page = Page("operate/install.md")
    operator.follow(page.take("Create a cluster"))
    operator.follow(page.take("Create a cluster"), {
        "apt install": nothing,
        "install -m 640": lambda: [operator.install(node) for node in (1, 2, 3)],
        "systemctl enable": lambda: [operator.start(node) for node in (1, 2, 3)],
    })
    operator.follow(page.take("Create a cluster"))
    operator.fill("orders")
    assert operator.count("orders", "--group billing --profile billing.toml") == 100
    assert "node.id" in operator.follow(page.take("Configure a node"))

    del operator.environment["HIGHWATER_PROFILE"]
    for node in (1, 2, 3):
        operator.wipe(node)
        swap = {f"node-{node}.": "node-1.", "node-1.": f"node-{node}.", "id = 1": f"id = {node}", "0.0.0.0": f"node-{node}.example.com"}
        text = page.code("toml", "insecure")
        for place, old in enumerate(swap):
            text = text.replace(old, f"<{place}>")
        for place, new in enumerate(swap.values()):
            text = text.replace(f"<{place}>", new)
        operator.configuration(node).write_text(operator.translate(text))
    for node in (1, 2, 3):
        operator.start(node, LISTEN_HTTP=operator.translate(f"node-{node}.example.com:7402"))
    for program in operator.nodes.values():
        wait_for("the node waits for its cluster", lambda: "cluster init" in program.printed(), watching=program)
    assert "healthy" in operator.follow(page.take("Without TLS"))
    assert page.untaken() == ["Build the package", "Other distributions"]


def test_routine_tasks(operator):
    page = Page("operate/routine-tasks.md")
    operator.prepare(3)
    operator.fill("orders")
    operator.run("highwater cluster set balance.delay.ms=0 disk.nearly.full.percent=100")
    del operator.environment["HIGHWATER_PROFILE"]
    assert "orders" in operator.follow(page.take("Switch between clusters"))
    operator.follow(page.take("Restart a node"), {"# restart node 2": lambda: operator.start(2)})
    operator.wait_until_healthy()
    operator.follow(page.take("Restart a node"))
    operator.follow(page.take("Upgrade a cluster"), {"# install the new version": lambda: operator.start(2)})

    def start_new(node):
        operator.install(node)
        operator.start(node)

    operator.follow(page.take("Add a node"), {"# start node 4": lambda: start_new(4)})
    wait_for("node 4 has joined", lambda: len(json.loads(operator.run("highwater node list -o json"))) == 4)
    operator.follow(page.take("Move a node to another machine"), {"# stop node 3": lambda: (operator.wipe(3), start_new(3))})
    operator.follow(page.take("The balancer"))
    operator.follow(page.take("Move replicas"))
    partition = json.loads(operator.run("highwater partition describe orders-0 -o json"))
    assert (len(partition["replicas"]), partition["leader_node_id"]) == (4, 3)
    operator.run("highwater reassign plan --replication-factor orders=3 -o json | highwater reassign apply -")
    operator.follow(page.take("Remove a node"))
    assert [node["node_id"] for node in json.loads(operator.run("highwater node list -o json"))] == [2, 3, 4]
    assert operator.count("orders") == 100
    assert page.untaken() == []


def test_security(operator):
    page = Page("operate/security.md")
    operator.prepare(1)
    operator.fill("orders")
    operator.run("highwater topic create invoices && echo paid > invoices.txt")
    for heading in ["A lost profile", *["Users and rights"] * 3, "Quotas", "Certificate subjects and groups", "Renew certificates"]:
        operator.follow(page.take(heading))
    assert operator.count("invoices") == 1
    operator.run("highwater topic list --profile billing.toml", status=1)
    operator.follow(page.take("Log in through your identity provider"), {"kubectl": nothing})
    operator.follow(page.take("Without logins"))

    operator.run("cp highwater-secrets/admin.toml stolen.toml")
    # Certificates carry their time in whole seconds.
    second = int(time.time())
    wait_for("the next second begins", lambda: int(time.time()) > second + 1)
    operator.follow(page.take("A stolen laptop or key"))
    operator.run("highwater topic list --profile stolen.toml", status=1)
    assert operator.count("orders") == 100
    assert page.untaken() == []


def test_files_retention_monitoring_and_console(operator):
    pages = apply, retention, monitoring, console = (
        Page("operate/apply.md"), Page("operate/retention.md"), Page("operate/monitoring.md"), Page("operate/console.md"),
    )
    operator.prepare(1)
    operator.run("highwater cluster set cluster.name=shop && echo 'a long password' > billing.password")
    edited = apply.code("toml", "topics.orders").replace("replicas = 3", "replicas = 1")
    by_hand = {"# edit shop.toml": lambda: (operator.folder / "shop.toml").write_text(edited)}
    operator.follow(apply.take("Topics and users from files"), by_hand, statuses={"highwater diff": 3})
    operator.run("highwater diff shop.toml && seq 100 | highwater produce orders")
    assert operator.count("orders", "--group billing") == 100

    operator.follow(monitoring.take("Prometheus, Grafana and alerts"))
    operator.follow(monitoring.take("Alert on time lag"))
    assert "/#/login/" in operator.follow(console.take("Log in"))

    operator.follow(retention.take("Keep records for a limited time"))
    operator.follow(retention.take("Delete a topic"))
    operator.run("highwater topic delete orders", status=1)
    assert operator.count("orders") == 100
    operator.names[EXAMPLE_TIME] = soon()
    operator.follow(retention.take("Delete records"))
    assert operator.count("orders") == 0
    assert [page.untaken() for page in pages] == [[]] * 4


def test_backup(operator):
    page = Page("operate/backup.md")
    near, far = operator.folder / "near", operator.folder / "far"
    near.mkdir()
    far.mkdir()
    operator.names |= {"s3://near/shop": near.as_uri(), "s3://far/shop": far.as_uri()}
    operator.prepare(1, STORAGE_URL=near.as_uri())
    operator.fill("orders")
    operator.follow(page.take("Tiered storage"))
    operator.follow(page.take("Back up"))
    operator.names[EXAMPLE_TIME] = soon()
    operator.follow(page.take("Restore a topic"))
    assert operator.count("orders-before") == 100

    [line] = page.take("A second site")
    copy = Program("copy", [BINARY, *operator.translate(line).split()[1:]], operator.folder, output=operator.folder / "copied")
    try:
        wait_for("a point is copied", lambda: "point" in copy.printed(), watching=copy)
    finally:
        copy.stop()
    operator.wipe(1)
    operator.start(1, STORAGE_URL=far.as_uri(), STORAGE_RESTORE_URL=far.as_uri())
    operator.wait_until_healthy()
    operator.follow(page.take("Restore a cluster"))
    assert operator.count("orders") == 100
    assert page.untaken() == []


def test_failures(operator):
    page = Page("operate/failures.md")
    nodes = (1, 2, 3)
    operator.prepare(3)
    operator.fill("orders")
    operator.run("highwater topic create clicks && highwater queue create jobs")
    operator.follow(page.take("A full disk"))
    operator.follow(page.take("Report a fault"))
    assert len(list(operator.folder.glob("highwater-debug-*.tar.gz"))) == 1

    operator.wipe(3)
    operator.follow(page.take("Replace a disk or a machine"))
    operator.start(3)
    operator.wait_until_healthy()
    assert operator.count("orders") == 100
    # The tests of the server lose a partition's majority. Here, the command must leave a healthy partition alone.
    operator.follow(page.take("Recover a partition"), answer="recover")

    for node in nodes:
        operator.stop(node)
    assert "nothing is wrong" in operator.follow(page.take("Damaged data"))
    steps = page.take("Return to snapshots of all disks")
    for node in nodes:
        operator.names["/var/lib/highwater"] = str(operator.data(node))
        operator.follow(steps)
    for node in nodes:
        operator.start(node)
    operator.wait_until_healthy()
    assert operator.count("orders") == 100

    for node in nodes:
        operator.stop(node)
    shutil.rmtree(operator.data(1))
    shutil.rmtree(operator.data(2))
    operator.follow(page.take("Recover from a lost majority"))
    operator.follow(page.take("Recover from a lost majority"), answer="node 3")
    for node in reversed(nodes):
        operator.start(node)
    operator.wait_until_healthy()
    assert operator.count("orders") == 100
    assert page.untaken() == []
