"""What the pages of the console show: on a new node, with the demo, and while nodes fail."""

import re

from harness import DevCluster, wait_for
from playwright.sync_api import expect

from http_api.api import Api

SOME = re.compile(r"[1-9][\d.]*/s")


def test_empty_pages_say_how_to_begin_and_the_keyboard_is_enough(console_of, tmp_path):
    with DevCluster(tmp_path) as node:
        assert f"Open the console: {node.run('console')}" in node.log()
        console = console_of(node)
        for path, command in [("", "topic create"), ("groups", "consume"), ("queues", "queue put"), ("transactions", "produce")]:
            console.open(f"/{path}").shows(f"highwater {command}")
        console.open("/topics").check_layout("empty")
        for key in ["Tab", "Tab", "Enter", *"first", "Enter"]:
            console.page.keyboard.press(key)
        console.shows("No records yet", "highwater produce first")
        console.open("/topics/missing").shows("There is no topic 'missing'")
        node.run("topic", "create", "missing")
        console.shows("No records yet")
        console.forgive("404")
        console.press("Light or dark")
        expect(console.open().page.locator("html")).to_have_css("color-scheme", "dark")
        console.page.close()


def test_the_demo_fills_every_page(console_of, tmp_path):
    with DevCluster(tmp_path, 1, "--demo") as node:
        console = console_of(node).open()
        console.shows("The cluster is healthy", "analytics")
        console.shows(SOME, card="Records")
        console.shows(re.compile(r"\d m?s p99"), card="Write latency")
        node.run("cluster", "set", "cluster.name=shop")
        console.shows("Overview of shop")
        console.check_layout("overview")
        console.follow("24 hours")
        expect(console.page.get_by_role("link", name="24 hours")).to_have_attribute("aria-current", "true")
        console.shows(SOME, card="Records")
        for path, texts in {
            "topics": ["page-views", "in sync", SOME, "billing"],
            "topics/orders": ["analytics", "node 1 leads", SOME],
            "topics/orders/settings": ["retention.ms", "6h"],
            "topics/orders/records": ["total_cents"],
            "groups": ["recommendations", "stable"],
            "groups/analytics": ["analytics-1", re.compile(r"[1-9]\d* records")],
            "queues": ["emails.failed"],
            "queues/emails": ["mail.invalid does not exist", "of 3", re.compile(SOME.pattern + " acknowledged")],
            "queues/emails.failed/messages": ["@mail.invalid"],
            "connections": ["grpc", "Chrome"],
        }.items():
            console.open(f"/{path}").shows(*texts)
            if console.entries.count():
                console.entries.first.click()
            console.check_layout(path.replace("/", "-"))
        console.page.close()


def test_open_pages_outlast_the_death_of_another_node_and_of_their_own(console_of, tmp_path):
    with DevCluster(tmp_path, 3) as nodes:
        api = Api(nodes)
        api.post("/topics", name="events", partitions=3, replication_factor=3)
        nodes.run("produce", "events", input="old\n")
        for group in "abcdefgh":
            offsets = [{"topic": "events", "partition": partition} for partition in range(3)]
            api.wait_for_success("POST", f"/groups/{group}/offsets", json={"offsets": offsets})
        overview = console_of(nodes).open()
        # Each node coordinates some of the groups.
        overview.shows("8 records", card="Lag of all groups")
        tail = console_of(nodes).open("/topics/events/records?live=1", node=3)
        tail.shows("New records will appear here")
        assert {"1", "3"} <= {connection["node_id"] for connection in api.get("/connections")["connections"]}

        nodes.kill_node(3)
        overview.shows("Node 3 does not answer", "highwater node describe 3", "the part of node 3 is missing")
        overview.check_layout("unhealthy")
        tail.shows("This page shows the state of")
        tail.check_layout("outage")
        nodes.run("produce", "events", input="meanwhile\n")

        nodes.start_node(3)
        overview.shows("The cluster is healthy")
        expect(tail.entries).to_have_text([re.compile("meanwhile")])
        expect(tail.page.locator("#outage")).to_be_empty()
        for console in [tail, overview]:
            console.page.close()
            console.forgive("net::ERR_", "503", "504")


def test_a_move_that_cannot_finish_says_what_it_waits_for(console_of, tmp_path):
    with DevCluster(tmp_path, 3) as nodes:
        api = Api(nodes)
        topic_id = api.post("/topics", name="moving", partitions=1, replication_factor=1)["topic_id"]
        [home] = api.get("/topics/moving")["partitions"][0]["replica_node_ids"]
        target = "2" if home == "3" else "3"
        nodes.kill_node(target)
        move = {"topic": "moving", "topic_id": topic_id, "replica_node_ids": [target], "previous_node_ids": [home]}
        apply = {"plan": {"moves": [move]}}
        wait_for("the move has begun", lambda: api.send("POST", "/reassignments", json=apply).ok or api.get("/reassignments")["reassignments"])
        console = console_of(nodes).open()
        console.shows(f"{home} → {target}", f"node {target}", card="Moves in progress")
        console.page.close()


def test_a_partition_without_a_leader_hides_neither_other_records_nor_that_its_lag_is_unknown(console_of, tmp_path):
    with DevCluster(tmp_path, 3) as nodes:
        api = Api(nodes)
        api.post("/topics", name="thin", partitions=3, replication_factor=1)
        for partition in range(3):
            nodes.run("produce", "thin", f"--partition={partition}", input="a\n")
            api.wait_for_success("POST", "/groups/g/offsets", json={"offsets": [{"topic": "thin", "partition": partition}]})
        nodes.kill_node(3)
        console = console_of(nodes)
        console.open("/groups/g").shows("cannot be read", "unknown", "lags leave out partitions")
        console.open("/topics/thin/records").shows("This leaves out 1 partition", "2 records")
        console.page.close()
        console.forgive("503", "504")


def test_without_a_majority_nothing_looks_empty_or_merely_degraded(console_of, tmp_path):
    with DevCluster(tmp_path, 3) as nodes:
        api = Api(nodes)
        # The surviving node leads some of them.
        for number in range(6):
            api.post("/topics", name=f"t{number}", partitions=1, replication_factor=3)
        api.write("/topics/t0", ["a"])
        api.wait_for_success("POST", "/groups/billing/offsets", json={"offsets": [{"topic": "t0"}]})
        for node in [2, 3]:
            nodes.kill_node(node)
        console = console_of(nodes).open("/topics")
        expect(console.main.locator("tbody .badge")).to_have_text(["unavailable"] * 6)
        expect(console.main.locator("tbody td:last-child")).to_contain_text([re.compile("unknown|billing")] * 6)
        console.check_layout("no-majority-topics")
        for path in ["groups", "transactions"]:
            console.open(f"/{path}").shows("Unknown, because a part of the cluster does not answer")
            console.check_layout(f"no-majority-{path}")
        listed = nodes.attempt("group list")
        assert listed.returncode != 0 and "no groups" not in listed.stderr
        console.page.close()
        console.forgive("503", "504")
