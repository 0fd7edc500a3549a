"""Writing and reading on a healthy cluster, and the errors of a first program."""

import json
from contextlib import closing

import pytest
from harness import Cluster, DevCluster, free_ports
from manual.terminal import Operator

from clients.histories import assert_once_and_in_order, numbered


def test_50_concurrent_writers_get_the_places_of_their_own_records(cluster, client, name, drive):
    cluster.create_topic(name, 4)
    writer = drive(cluster, client, "write", name)
    # Equal records are no duplicates.
    writer.feed(sent := numbered(1000, keys=50) + [("k0", "equal")] * 8)
    acked = writer.finish().lines("acked")
    stored = list(map(json.loads, cluster.run("consume", name, "--from=earliest", "--until-end", "--format=json").splitlines()))
    assert sorted(acked) == sorted((each["key"], each["value"], str(each["partition"]), str(each["offset"])) for each in stored)
    assert_once_and_in_order(cluster.records(name), sent)


def test_a_cancelled_write_does_not_make_an_equal_one_vanish(cluster, client, name, drive):
    cluster.create_topic(name, 1)
    writer = drive(cluster, client, "write", name)
    writer.feed(line for key, value in numbered(60, keys=2) for line in [(key, f"!{value}"), (key, value)])
    acked, stored = writer.finish().lines("acked"), cluster.records(name)
    assert len({offset for *_, offset in acked}) == 60
    assert all(stored[int(offset)] == (key, value) for key, value, _, offset in acked)
    # The acknowledged record is the last of its kind, so it was not taken for a repetition of the cancelled one.
    assert all(stored.count((key, value)) <= 2 and (key, value) not in stored[int(offset) + 1 :] for key, value, _, offset in acked)


def test_more_records_than_fit_into_memory_are_sent_in_order_and_read_from_an_offset(cluster, client, name, drive):
    cluster.create_topic(name, 1)
    sender = drive(cluster, client, "send", name)
    sender.feed(sent := numbered(2000) + [(f"k{number}", "*100000") for number in range(400)] + numbered(5))
    assert sender.finish().lines("flushed")
    assert drive(cluster, client, "read", name, 7).finish().lines("record") == sent[7:]
    assert drive(cluster, client, "read", name, len(sent) + 1).error()[0] == "OffsetOutOfRange"


def test_a_record_of_5_mb_is_written_and_consumed(cluster, client, name, drive):
    cluster.run("topic create", name, "--partitions=1", "--config=max.message.bytes=6000000")
    writer = drive(cluster, client, "write", name)
    writer.feed(sent := [("k", "before"), ("k", "*5000000"), ("k", "after")])
    writer.finish()
    member = drive(cluster, client, "consume", name, name, 60_000, 0)
    member.wait_for("processed", 3)
    assert member.terminate().lines("processed") == sent


def test_a_refused_record_fails_alone(cluster, client, name, drive):
    cluster.run("topic create", name, "--partitions=2", "--config=max.message.bytes=10000")
    writer, sent = drive(cluster, client, "write", name), numbered(200, keys=40)
    writer.feed(sent[:20] + [("large", "*20000")] + sent[20:])
    assert writer.finish().lines("failed") == [("large", "*20000", "TooLarge")]
    assert_once_and_in_order(cluster.records(name), sent)


def test_a_record_that_nobody_waits_for_does_not_fail_silently(cluster, client, name, drive):
    sender = drive(cluster, client, "send", name)
    sender.feed(numbered(1))
    kind, message = sender.error()
    assert kind == "NotFound" and name in message


def test_a_writer_goes_on_after_its_topic_was_created_again(cluster, client, name, drive):
    writer = drive(cluster, client, "write", name)
    for count, line in enumerate(numbered(2), 1):
        cluster.create_topic(name, 1)
        writer.feed([line])
        # The Rust producer fails the record with which it notices the change.
        if client == "rust" and count == 2:
            writer.wait_for("failed")
            writer.feed([line])
        writer.wait_for("acked", count)
        assert cluster.records(name) == [line]
        cluster.run("topic delete", name, "--yes")


@pytest.mark.full
def test_a_wrong_address_is_named(cluster, all_clients, drive):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    for reader in [drive(cluster, client, "read", "any", 0, environment={"HIGHWATER_SERVER": address}) for client in all_clients]:
        kind, message = reader.error()
        assert kind == "Unavailable" and address in message


def test_a_profile_brings_tls_and_a_certificate_or_a_password(tmp_path, all_clients, drive):
    with DevCluster(tmp_path, 3, "--secure") as cluster:
        cluster.create_topic("orders", 1)
        (tmp_path / "password").write_text("a long password")
        cluster.run("user create ada --password-file", tmp_path / "password")

        def profile(password):
            path = tmp_path / f"secrets/{len(password)}.toml"
            path.touch(0o600)
            path.write_text(f'servers = ["{cluster.address("grpc")}"]\r\nca = "ca.pem"\r\nuser = "ada"\r\npassword = "{password}"\r\n')
            return {"HIGHWATER_PROFILE": path}

        for client in all_clients:
            writer = drive(cluster, client, "write", "orders", environment={"HIGHWATER_PROFILE": cluster.profile})
            writer.feed([("k", client)])
            assert writer.finish().lines("acked"), client
            for password, expected in [("a long password", "AccessDenied"), ("wrong", "Unauthenticated")]:
                assert drive(cluster, client, "read", "orders", 0, environment=profile(password)).error()[0] == expected, client
            exposed = profile("for all to see")
            exposed["HIGHWATER_PROFILE"].chmod(0o644)
            kind, message = drive(cluster, client, "read", "orders", 0, environment=exposed).error()
            assert kind == "InvalidProfile" and "for all to see" not in message, client


@pytest.mark.full
def test_typescript_checks_an_ip_address_against_the_certificate(tmp_path, all_clients, drive):
    """This client does that itself, because Node.js takes no IP address as the name of a server."""
    if "typescript" not in all_clients:
        pytest.skip("npm is not installed")
    with closing(Operator(tmp_path)) as operator, Cluster(tmp_path / "clients") as cluster:
        other_address = operator.translate("node-2.example.com:7400")
        operator.run("highwater cluster prepare node-1.example.com")
        operator.install(1)
        operator.start(1, LISTEN_GRPC=other_address)
        environment = {"HIGHWATER_PROFILE": tmp_path / "highwater-secrets/admin.toml", "HIGHWATER_SERVER": other_address}
        kind, message = drive(cluster, "typescript", "read", "orders", 0, environment=environment).error()
        assert kind == "Unavailable" and "ERR_TLS_CERT_ALTNAME_INVALID" in message


def test_a_read_of_many_pages_returns_each_record_once_and_in_order(node, packages, drive):
    lines = numbered(35_000, keys=16)
    node.create_topic("many-pages", 3)
    node.run("produce many-pages", "--key-separator= ", input="".join(f"{key} {value}\n" for key, value in lines))
    for client in packages:
        assert_once_and_in_order(drive(node, client, "read", "many-pages", 0).finish().lines("record"), lines)
