"""Rivals for a key, watchers of many keys, and the worker of a queue."""

import time

from harness import wait_for

from clients.relay import Relay

RIVALS, TURNS = 3, 15
# More than one connection carries.
WATCHED_KEYS = 300


def test_of_rivals_for_a_key_each_sees_what_the_others_have_written(cluster, client, name, drive):
    cluster.run("topic create", name, "--partitions=2", "--config=keyed=true")
    rivals = [drive(cluster, client, "count", name) for _ in range(RIVALS)]
    for turns in 1, TURNS - 1:
        for rival in rivals:
            rival.feed([("ada", "-")] * turns)
        for rival in rivals:
            rival.wait_for("counted")
    expected = [("ada", str(number)) for number in range(RIVALS * TURNS)]
    assert sorted(line for rival in rivals for line in rival.finish().lines("counted")) == sorted(expected)
    assert cluster.records(name) == expected


def test_an_erased_key_has_an_empty_history_and_the_others_keep_theirs(cluster, client, name, drive):
    cluster.run("topic create", name, "--config=keyed=true")
    counter = drive(cluster, client, "count", name)
    counter.feed([("ada", "-"), ("bob", "-"), ("ada", "-"), ("ada", "erase"), ("bob", "-"), ("ada", "-")])
    assert [" ".join(line) for line in counter.finish().lines("counted")] == ["ada 0", "bob 0", "ada 1", "ada 0", "bob 1", "ada 1"]


def test_watching_hundreds_of_keys_misses_none_and_holds_up_no_write(cluster, client, name, drive):
    cluster.run("topic create", name, "--partitions=2", "--config=keyed=true")
    cluster.run("produce", name, "--key-separator= ", input="".join(f"{key} {value}\n" for value in "ab" for key in range(WATCHED_KEYS)))
    watcher = drive(cluster, client, "watch", name, WATCHED_KEYS)
    watcher.wait_for("changed", WATCHED_KEYS)
    assert sorted(watcher.lines("changed")) == sorted((str(key), "b") for key in range(WATCHED_KEYS))
    began = time.monotonic()
    for count, key in enumerate(["0", "150", "299"], 1):
        watcher.feed([("unwatched", "x"), (key, "c")])
        watcher.wait_for("changed", WATCHED_KEYS + count)
        assert watcher.lines("changed")[-1] == (key, "c")
    # Behind the waiting calls of the watcher, each write would take 15 seconds.
    assert time.monotonic() - began < 12


def test_a_worker_repeats_a_failed_message_and_gives_up_on_a_bad_one(cluster, client, name, drive):
    cluster.run("queue create", name, "--dead-letter-queue", dead := f"{name}.dead")
    sender = drive(cluster, client, "put", name)
    sender.feed(("-", body) for body in ["flaky", "bad", "poison", "good", "good"])
    sender.finish()
    worker = drive(cluster, client, "work", name, 60_000, 0)
    wait_for("two messages are dead", lambda: cluster.json("queue describe", dead)["waiting"] == 2)
    worker.wait_for("worked", 3)
    assert sorted(worker.terminate().lines("worked")) == [("flaky",), ("good",), ("good",)]
    assert cluster.json("queue describe", name)["waiting"] == 0


def test_a_worker_keeps_a_slow_message_and_finishes_it_before_it_stops(cluster, client, name, drive):
    cluster.run("queue create", name)
    sender = drive(cluster, client, "put", name)
    sender.feed([("-", "slow")])
    sender.finish()
    slow = drive(cluster, client, "work", name, 3000, 6000)
    wait_for("the message is taken", lambda: cluster.json("queue describe", name)["waiting"] == 0)
    other = drive(cluster, client, "work", name, 3000, 0)
    assert slow.terminate().lines("worked") == [("slow",)]
    assert other.terminate().lines("worked") == []


def test_concurrent_puts_are_stored_once_and_a_refused_message_fails_alone(cluster, packages, drive):
    bodies = [str(number) for number in range(300)]
    for client in packages:
        cluster.run("queue create", queue := f"burst-{client}")
        sender = drive(cluster, client, "burst", queue)
        sender.feed(("-", body) for body in [*bodies[:150], "*17000000", *bodies[150:]])
        assert sender.finish().lines("failed") == [("*17000000", "TooLarge")], client
        assert cluster.json("queue describe", queue)["waiting"] == len(bodies), client


def test_a_put_whose_response_is_lost_is_stored_once(node, packages, drive):
    for client in packages:
        node.run("queue create", queue := f"lossy-{client}")
        with Relay(node.ports["grpc"][0]) as relay:
            sender = drive(node, client, "put", queue, environment={"HIGHWATER_SERVER": relay.address})
            for number in range(1, 13):
                # The puts in between let the client return to its usual way.
                if number % 4 == 0:
                    relay.loses_next.set()
                sender.feed([("-", number)])
                sender.wait_for("put", number)
            sender.finish()
        assert node.json("queue describe", queue)["waiting"] == 12, client


def test_more_concurrent_puts_than_a_queue_holds_all_pass_through_it(cluster, packages, drive):
    bodies = [(str(number),) for number in range(40)]
    for client in packages:
        cluster.run("queue create", queue := f"short-{client}", "--max-messages=10")
        worker, sender = drive(cluster, client, "work", queue, 60_000, 0), drive(cluster, client, "burst", queue)
        sender.feed(("-", *body) for body in bodies)
        assert sorted(sender.finish().lines("put")) == sorted(bodies), client
        worker.wait_for("worked", len(bodies))
        assert sorted(worker.terminate().lines("worked")) == sorted(bodies), client


def test_a_quick_worker_that_stops_gives_its_extra_messages_back(cluster, packages, drive):
    bodies = [(str(number),) for number in range(1500)]
    for client in packages:
        cluster.run("queue create", queue := f"extra-{client}")
        cluster.run("queue put", queue, input="".join(f"{body}\n" for body, in bodies))
        # Its leases would outlast the test.
        first = drive(cluster, client, "work", queue, 3_600_000, 2)
        first.wait_for("worked", 100)
        done = first.terminate().lines("worked")
        second = drive(cluster, client, "work", queue, 3_600_000, 0)
        second.wait_for("worked", len(bodies) - len(done))
        assert sorted(done + second.terminate().lines("worked")) == sorted(bodies), client


def test_a_quick_worker_that_stops_within_a_long_backlog_leaves_no_message_leased(cluster, packages, drive):
    bodies = [(str(number),) for number in range(12_000)]
    for client in packages:
        cluster.run("queue create", queue := f"backlog-{client}")
        cluster.run("queue put", queue, input="".join(f"{body}\n" for body, in bodies))
        first = drive(cluster, client, "work", queue, 3_600_000, 0)
        first.wait_for("worked", 3000)
        done = first.terminate().lines("worked")
        described = cluster.json("queue describe", queue)
        assert (described["held"], described["waiting"]) == (0, len(bodies) - len(done)), client
        assert sorted(done) == sorted(bodies[:len(done)]), client
