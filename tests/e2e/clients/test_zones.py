"""Which nodes a package calls, and how many bytes it sends."""

import re
import socket
import threading
from contextlib import suppress

from harness import Cluster, page, wait_for

from clients.histories import assert_once_and_in_order, numbered


def calls(cluster, method):
    """Returns how often each node has answered a method."""
    counter = re.compile(rf'^highwater_requests_total{{.*method="{method}",code="OK"}} (\d+)$', re.MULTILINE)
    return [sum(map(int, counter.findall(page(port, "metrics")))) for port in cluster.ports["http"]]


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


def test_a_package_that_compresses_sends_a_fraction_of_the_bytes(node, packages, drive):
    sizes = []

    def relay(source, target, counted):
        with suppress(OSError):
            while chunk := source.recv(1 << 16):
                counted.append(len(chunk))
                target.sendall(chunk)
            target.shutdown(socket.SHUT_WR)

    def accept(listener):
        with suppress(OSError):
            while caller := listener.accept()[0]:
                callee = socket.create_connection(("127.0.0.1", node.ports["grpc"][0]))
                for direction in (caller, callee, sizes), (callee, caller, []):
                    threading.Thread(target=relay, args=direction, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, args=[listener], daemon=True).start()
        environment = {"HIGHWATER_SERVER": f"127.0.0.1:{listener.getsockname()[1]}", "DRIVER_COMPRESS": 1}
        for client in packages:
            node.create_topic(topic := f"compressed-{client}", 1)
            sizes.clear()
            sender = drive(node, client, "send", topic, environment=environment)
            sender.feed([("k", "*100000")] * 20)
            assert sender.finish().lines("flushed")
            assert 0 < sum(sizes) < 100_000, client
            assert node.records(topic) == [("k", "x" * 100_000)] * 20
