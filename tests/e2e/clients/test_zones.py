"""Which nodes a package calls, and how many bytes it sends."""

import re
from contextlib import ExitStack
from itertools import product

from harness import Cluster, page, wait_for

from clients.histories import assert_once_and_in_order, numbered
from clients.relay import Relay


def calls(cluster, method):
    """Returns how often each node has answered a method."""
    counter = re.compile(rf'^highwater_requests_total{{.*method="{method}",code="OK"}} (\d+)$', re.MULTILINE)
    return [sum(map(int, counter.findall(page(port, "metrics")))) for port in cluster.ports["http"]]


def is_replicated(cluster, topic):
    partitions = cluster.json("topic describe", topic)["partitions"]
    return all(replica["lag_entries"] == 0 for each in partitions for replica in each["replicas"])


def test_a_member_polls_each_leader_and_with_a_rack_only_the_node_there(tmp_path, packages, drive):
    cluster = Cluster(tmp_path, 3, {"groups.initial_rebalance_delay": "0s"})
    for node in cluster.nodes:
        cluster.settings[node]["node.rack"] = f"zone-{node}"
    with cluster:
        for client in packages:
            for rack, polled in ("", [True] * 3), ("zone-3", [False, False, True]):
                cluster.create_topic(topic := f"{client}.{rack or 'anywhere'}", 3)
                environment = {"HIGHWATER_SERVER": cluster.address("grpc"), "DRIVER_RACK": rack}
                member, sent = drive(cluster, client, "consume", topic, topic, 300_000, 0, environment=environment), []

                def reads_without_forwarding():
                    forwarded, polls = calls(cluster, "FetchPage"), calls(cluster, "Poll")
                    sent.extend(lines := numbered(16, keys=16, first=len(sent)))
                    cluster.run("produce", topic, "--key-separator= ", input="".join(f"{key} {value}\n" for key, value in lines))
                    member.wait_for("processed", len(sent))
                    has_polled = [now > before for now, before in zip(calls(cluster, "Poll"), polls)]
                    return calls(cluster, "FetchPage") == forwarded and has_polled == polled

                wait_for(f"{topic} is read where its records are", reads_without_forwarding)
                assert_once_and_in_order(member.terminate().lines("processed"), sent)


def test_hardly_a_byte_of_a_backlog_crosses_zones_on_its_way_to_a_member_with_a_rack(tmp_path, packages, drive):
    cluster = Cluster(tmp_path, 3, {"groups.initial_rebalance_delay": "0s"})
    records, value = 400, "x" * 10_000
    with ExitStack() as stack:
        relays = {(name, node): stack.enter_context(Relay(cluster.ports[name][node - 1])) for name in ["grpc", "peer"] for node in cluster.nodes}
        voters = ",".join(f"{node}@{relays['grpc', node].address}" for node in cluster.nodes)
        for node in cluster.nodes:
            advertised = {f"advertise.{name}": relays[name, node].address for name in ["grpc", "peer"]}
            cluster.settings[node] |= {"node.rack": f"zone-{node}", "cluster.first_voters": voters, **advertised}
        stack.enter_context(cluster)
        # All other links cross zones.
        near = relays.pop(("grpc", 3))
        for client in packages:
            cluster.create_topic(client, 6)
            environment = {"HIGHWATER_SERVER": relays["grpc", 1].address, "DRIVER_RACK": "zone-3"}
            member, sent = drive(cluster, client, "consume", client, client, 300_000, 0, environment=environment), 0

            def write(count, value):
                nonlocal sent
                cluster.run("produce", client, "--key-separator= ", input="".join(f"{key} {value}\n" for key in range(count)))
                sent += count

            def has_found_its_rack():
                forwarded, polls = calls(cluster, "FetchPage"), calls(cluster, "Poll")
                write(16, "small")
                member.wait_for("processed", sent)
                return calls(cluster, "FetchPage") == forwarded and calls(cluster, "Poll")[:2] == polls[:2]

            wait_for(f"{client} reads in its rack", has_found_its_rack)
            with member.paused():
                write(records, value)
                wait_for("the third replicas have their copies too", lambda: is_replicated(cluster, client))
                before, near_before = sum(relay.bytes() for relay in relays.values()), near.bytes()
            member.wait_for("processed", sent)
            crossed = sum(relay.bytes() for relay in relays.values()) - before
            assert crossed <= 0.1 * (near.bytes() - near_before), client
            member.terminate()


def test_puts_go_to_the_leader_and_a_busy_worker_to_the_coordinator(cluster, packages, drive):
    for client, node in product(packages, [1, 2]):
        cluster.run("queue create", queue := f"direct-{client}-{node}")
        # The leader and the coordinator are at most one of these two nodes.
        environment = {"HIGHWATER_SERVER": cluster.address("grpc", node)}
        sender = drive(cluster, client, "put", queue, environment=environment)
        worker, sent = drive(cluster, client, "work", queue, 60_000, 0, environment=environment), []

        def needs_no_forwarding():
            forwarded = [calls(cluster, method) for method in ["AppendBatches", "UpdateLeases"]]
            sent.extend(bodies := [(str(len(sent) + number),) for number in range(5)])
            sender.feed(("-", *body) for body in bodies)
            worker.wait_for("worked", len(sent))
            wait_for("the messages are settled", lambda: not cluster.json("queue describe", queue)["held"])
            return forwarded == [calls(cluster, method) for method in ["AppendBatches", "UpdateLeases"]]

        wait_for(f"{client} calls the nodes of {queue} directly", needs_no_forwarding)
        assert sender.finish().lines("put") == sent == worker.terminate().lines("worked")


def test_a_package_that_compresses_sends_a_fraction_of_the_bytes(node, packages, drive):
    for client in packages:
        with Relay(node.ports["grpc"][0]) as relay:
            node.create_topic(topic := f"compressed-{client}", 1)
            sender = drive(node, client, "send", topic, environment={"HIGHWATER_SERVER": relay.address, "DRIVER_COMPRESS": 1})
            sender.feed([("k", "*100000")] * 20)
            assert sender.finish().lines("flushed")
            assert 0 < sum(relay.to_node) < 100_000, client
            assert node.records(topic) == [("k", "x" * 100_000)] * 20
