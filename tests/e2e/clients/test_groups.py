"""Members of a group that stop, fail, are slow, or copy in transactions."""

import re
import time

import pytest
from harness import page, wait_for

from clients.histories import assert_once_and_in_order, numbered

LONG_LEASE_MS = 300_000


@pytest.fixture
def fill(cluster, name):
    def create_and_write(count, partitions=1):
        cluster.create_topic(name, partitions)
        cluster.run("produce", name, "--key-separator= ", input="".join(f"{key} {value}\n" for key, value in numbered(count, keys=16)))
        return numbered(count, keys=16)

    return create_and_write


@pytest.mark.quick
def test_sigterm_in_a_page_ends_the_member_at_once_and_repeats_no_record(cluster, client, name, drive, fill):
    sent = fill(1000, partitions=3)
    first = drive(cluster, client, "consume", name, name, LONG_LEASE_MS, 50)
    first.wait_for("processed", 5)
    done = first.terminate().lines("processed")
    assert len(done) < 200 and not cluster.json("group describe", name)["members"]
    second = drive(cluster, client, "consume", name, name, LONG_LEASE_MS, 0)
    second.wait_for("processed", len(sent) - len(done))
    assert_once_and_in_order(done + second.terminate().lines("processed"), sent)
    assert all(committed == end for committed, end in cluster.committed_offsets(name).values())


@pytest.mark.quick
def test_a_failure_behind_pages_that_were_fetched_ahead_repeats_only_its_record(cluster, client, name, drive, fill):
    sent = fill(24_000, partitions=3)
    first = drive(cluster, client, "consume", name, name, LONG_LEASE_MS, 0, 23_000)
    assert first.error()[0] == "Handler"
    done = first.lines("processed")
    second = drive(cluster, client, "consume", name, name, LONG_LEASE_MS, 0)
    second.wait_for("processed", len(sent) - len(done))
    # No further record comes, so only the clock can cause this commit.
    wait_for("all is committed", lambda: all(committed == end for committed, end in cluster.committed_offsets(name).values()))
    assert_once_and_in_order(done + second.terminate().lines("processed"), sent)


def test_a_handler_that_fails_at_record_400_repeats_only_that_record(cluster, client, name, drive, fill):
    sent = fill(450)
    first = drive(cluster, client, "consume", name, name, LONG_LEASE_MS, 0, 400)
    assert first.error()[0] == "Handler"
    second = drive(cluster, client, "consume", name, name, LONG_LEASE_MS, 0)
    second.wait_for("processed", 50)
    assert (first.lines("processed"), second.terminate().lines("processed")) == (sent[:400], sent[400:])


@pytest.mark.full
def test_a_slow_member_keeps_its_lease_and_shares_its_page_with_a_new_one(cluster, client, name, drive, fill):
    sent, lease_ms = fill(400, partitions=2), 4000
    first = drive(cluster, client, "consume", name, name, lease_ms, 50)
    first.wait_for("processed", 120)
    second = drive(cluster, client, "consume", name, name, lease_ms, 50)
    second.wait_for("processed")
    wait_for("all is processed", lambda: len({*first.lines("processed"), *second.lines("processed")}) == len(sent))
    assert sorted(first.terminate().lines("processed") + second.terminate().lines("processed")) == sorted(sent)


def test_a_member_commits_as_it_goes(cluster, client, name, drive, fill):
    fill(500)
    member = drive(cluster, client, "consume", name, name, LONG_LEASE_MS, 100)
    member.wait_for("processed")
    committed = wait_for("a record is committed", lambda: cluster.committed_offsets(name)[0][0])
    assert committed <= len(member.lines("processed")) < 400


def test_records_that_were_deleted_unread_end_the_loop(cluster, client, name, drive, fill):
    fill(10)
    assert drive(cluster, client, "consume", name, name, LONG_LEASE_MS, 0, 2).error()[0] == "Handler"
    cluster.run("topic delete-records", name, "--partition=0", "--before=7", "--yes")
    kind, message = drive(cluster, client, "consume", name, name, LONG_LEASE_MS, 0).error()
    assert kind == "RecordsLost" and name in message


def test_each_record_is_copied_once_through_aborts_and_a_crash(cluster, client, name, drive, fill):
    sent, target = fill(3000, partitions=2), f"{name}.copy"
    cluster.create_topic(target, 3)
    first = drive(cluster, client, "copy", name, target, name)
    first.wait_for("aborted")
    first.kill()
    second = drive(cluster, client, "copy", name, target, name)
    wait_for("all is copied", lambda: all(committed == end for committed, end in cluster.committed_offsets(name).values()))
    second.terminate()
    assert_once_and_in_order(cluster.records(target), sent)


def test_a_process_whose_successor_has_started_is_told_to_stop(cluster, client, name, drive, fill):
    fill(1)
    cluster.create_topic(target := f"{name}.copy", 1)
    first = drive(cluster, client, "copy", name, target, name)
    first.wait_for("copied")
    drive(cluster, client, "copy", name, target, name)
    # A client may notice that only with its next transaction.
    for _ in range(100):
        cluster.run("produce", name, input="more\n")
        if first.lines("error"):
            break
        time.sleep(0.2)
    assert first.error()[0] == "Fenced"


def test_the_nodes_read_a_backlog_of_full_batches_only_once(node, drive):
    def counted(what):
        series = rf'^highwater_topic_{what}_bytes_total{{topic="full-batches"}} (\d+)$'
        return int(re.findall(series, page(node.ports["http"][0], "metrics"), re.MULTILINE)[0])

    node.create_topic("full-batches", 3)
    sender = drive(node, "python", "send", "full-batches")
    sender.feed((key, "*1024") for key in range(30_000))
    sender.finish()
    drive(node, "python", "consume", "full-batches", "full-batches", LONG_LEASE_MS, 0).wait_for("processed", 30_000)
    assert counted("consumed") < 1.2 * counted("produced")
