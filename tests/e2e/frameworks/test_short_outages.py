"""Idempotent producers with default settings write at the same time, while the cluster loses its majority again and again."""

import json
import os
import random
import shutil
import signal
import time
from contextlib import ExitStack

import pytest
from harness import Cluster, seed, skipped, wait_for_none

from frameworks.flow import Flow
from frameworks.installation import PRODUCERS
from frameworks.slow_link import SlowLink

PARTITIONS = 24
OUTAGES = 12
RECOVERY_SECONDS = 4
# Just below the 33 requests a second that one connection gets through a slow link.
NUMBERS_PER_SECOND = 28


@pytest.fixture
def commands(record_property):
    found = {}
    for name, (tools, command) in PRODUCERS.items():
        if absent := [tool for tool in tools if not shutil.which(tool)]:
            record_property("skipped", skipped(f"short outages with {name}", f"{absent[0]} is not installed"))
        else:
            found[name] = command()
    return found


@pytest.mark.full
def test_short_outages_lose_duplicate_and_reorder_no_record(commands, tmp_path):
    print(f"HIGHWATER_SEED={(chosen := seed())} repeats these outages")
    chance, cluster = random.Random(chosen), Cluster(tmp_path, 3)
    with ExitStack() as cleanup:
        for node, port in zip(cluster.nodes, cluster.ports["kafka"]):
            link = SlowLink(port)
            cleanup.callback(link.stop)
            cluster.settings[node]["advertise.kafka"] = link.address
        cleanup.enter_context(cluster)
        flows = {name: start_producer(cluster, name, command) for name, command in commands.items()}
        for flow in flows.values():
            flow.resume()
            cleanup.callback(flow.pause)

        for _ in range(OUTAGES):
            # Each producer must catch up before the next outage.
            ends = {name: flow.next_number for name, flow in flows.items()}
            time.sleep(RECOVERY_SECONDS)
            for name, flow in flows.items():
                wait_for_acks(cluster, name, flow, ends[name])
            pause_nodes(cluster, chance.sample(cluster.nodes, 2), chance.uniform(2, 3))

        cluster.wait_until_healthy()
        for name, flow in flows.items():
            flow.pause()
            wait_for_acks(cluster, name, flow, flow.next_number)
            check_topic(cluster, name, flow.next_number)


def start_producer(cluster, name, command):
    """Returns a paused flow whose first number is acknowledged."""
    cluster.create_topic(name, PARTITIONS)
    servers = ",".join(settings["advertise.kafka"] for settings in cluster.settings.values())
    producer = cluster.clients.start(name, [*command, name], environment={"SERVERS": servers}, output=cluster.folder / f"{name}.out")
    flow = Flow(producer, producer.output, NUMBERS_PER_SECOND)
    flow.send_one()
    wait_for_acks(cluster, name, flow, 1)
    return flow


def pause_nodes(cluster, nodes, seconds):
    print(f"nodes {nodes} pause for {seconds:.2f} s")
    pids = [cluster.pids()[node - 1] for node in nodes]
    try:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        time.sleep(seconds)
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def wait_for_acks(cluster, name, flow, end):
    """Waits until all numbers below `end` are acknowledged. No send may fail."""
    def missing():
        assert flow.failures() == [], f"{name} has reported errors"
        return flow.missing("sent", range(end))

    wait_for_none(f"{name} has caught up", missing, watching=cluster, poll_seconds=0.1)


def check_topic(cluster, name, end):
    """The topic must contain each number below `end` once, in ascending order within each partition."""
    lines = cluster.run("consume", name, "--from=earliest", "--until-end", "--format=json").splitlines()
    stored, latest = [], {}
    for record in map(json.loads, lines):
        partition, number = record["partition"], int(record["value"])
        assert number > latest.get(partition, -1), f"a record in {name}-{partition} is duplicated or out of order"
        latest[partition] = number
        stored.append(number)
    assert sorted(stored) == list(range(end)), f"a record of {name} is lost, or stored in two partitions"
    print(f"{name}: {end} records are stored once and in order in {len(latest)} partitions")
