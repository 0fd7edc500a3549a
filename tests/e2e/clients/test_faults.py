"""A writer, a group member and a worker of each client, while nodes fail. Each knows only the address of node 1."""

import os
import signal
import time

import pytest
from harness import Cluster, wait_for

from clients.histories import assert_once_and_in_order, numbered

KEYS, ROUND = 16, 48
SETTINGS = {"groups.initial_rebalance_delay": "0s"}


class Service:
    def __init__(self, cluster, client, drive):
        cluster.create_topic(client, 4)
        cluster.run("queue create", queue := f"{client}.jobs")
        self.cluster, self.topic, self.sent = cluster, client, []
        self.writer = drive(cluster, client, "write", client)
        self.member = drive(cluster, client, "consume", client, client, 300_000, 0)
        self.sender = drive(cluster, client, "put", queue)
        self.worker = drive(cluster, client, "work", queue, 10_000, 0)

    def feed(self):
        self.writer.feed(lines := numbered(ROUND, KEYS, first=len(self.sent)))
        self.sender.feed(lines[::KEYS])
        self.sent += lines

    def catch_up(self):
        self.member.wait_for("processed", len(self.sent))
        jobs = {(value,) for _, value in self.sent[::KEYS]}
        wait_for(f"the jobs of {self.topic} are done", lambda: set(self.worker.lines("worked")) == jobs)

    def judge(self):
        assert_once_and_in_order(self.writer.finish().lines("acked"), self.sent)
        assert_once_and_in_order(self.cluster.records(self.topic), self.sent)
        assert_once_and_in_order(self.member.terminate().lines("processed"), self.sent)
        self.sender.finish()
        self.worker.terminate()


def play(services, fault):
    """The fault meets calls in flight, and new ones follow it."""
    for service in services:
        service.feed()
    fault()
    for service in services:
        service.feed()
    for service in services:
        service.catch_up()


def test_nothing_is_lost_or_repeated_when_the_first_node_is_paused_and_each_is_killed(tmp_path, all_clients, drive):
    with Cluster(tmp_path, 3, SETTINGS) as cluster:
        services = [Service(cluster, client, drive) for client in all_clients]
        play(services, lambda: None)
        paused = cluster.pids()[0]
        play(services, lambda: os.kill(paused, signal.SIGSTOP))
        os.kill(paused, signal.SIGCONT)
        for node in 2, 3, 1:
            cluster.wait_until_healthy()
            play(services, lambda: cluster.kill_node(node))
            cluster.start_node(node)
        for service in services:
            service.judge()


def test_a_dead_partition_holds_up_only_its_own_records(tmp_path, packages, drive):
    with Cluster(tmp_path, 3, SETTINGS) as cluster:
        for client in packages:
            cluster.run("topic create", client, "--partitions=6", "--replication-factor=1")
        members = {client: drive(cluster, client, "consume", client, client, 300_000, 0) for client in packages}
        senders = {client: drive(cluster, client, "send", client) for client in packages}
        for client in packages:
            senders[client].feed(before := numbered(KEYS, KEYS))
            members[client].wait_for("processed", KEYS)
        cluster.wait_until_healthy()
        # The senders know only node 1, and the keys cover all partitions.
        cluster.kill_node(3)
        sent = before
        for _ in range(3):
            sent += (lines := numbered(ROUND, KEYS, first=len(sent)))
            for client in packages:
                senders[client].feed(lines)
            for member in members.values():
                wait_for(f"{member} gets a new record", lambda: set(member.lines("processed")) & set(lines[-KEYS:]))
        assert all(len(member.lines("processed")) < len(sent) for member in members.values())
        cluster.start_node(3)
        for client in packages:
            assert senders[client].finish().lines("flushed")
            members[client].wait_for("processed", len(sent))
            assert_once_and_in_order(cluster.records(client), sent)
            assert_once_and_in_order(members[client].terminate().lines("processed"), sent)


@pytest.mark.full
def test_a_service_goes_on_soon_after_an_outage_of_80_seconds_and_stops_during_one(tmp_path, all_clients, drive):
    with Cluster(tmp_path, 3, SETTINGS) as cluster:
        services = [Service(cluster, client, drive) for client in all_clients]
        bystanders = [drive(cluster, client, "consume", client, f"{client}.audit", 300_000, 0) for client in all_clients]
        play(services, lambda: None)
        for bystander in bystanders:
            bystander.wait_for("processed")
        if "rust" in all_clients:
            # The leases of the packages outlast the outage. The Rust member's session does not, so it continues at its commit.
            wait_for("the Rust member has committed", lambda: cluster.json("group lag rust")["lag"] == 0)
        cluster.kill()
        back_at = time.monotonic() + 80
        for service in services:
            service.feed()
        for bystander in bystanders:
            bystander.signal_to_stop()
        for bystander in bystanders:
            bystander.finish()
        assert time.monotonic() < back_at - 40
        time.sleep(back_at - time.monotonic())
        cluster.start()
        healthy_at = time.monotonic()
        for service in services:
            service.member.wait_for("processed", len(service.sent))
        # gRPC's own backoff would be about a minute by now.
        assert time.monotonic() - healthy_at < 15
        for service in services:
            service.catch_up()
            service.judge()
