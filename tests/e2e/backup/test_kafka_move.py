"""`kafka move`, with another Highwater in Kafka's place. `tests/interop/kafka/tools move` has the real one."""

import json
import re

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, AdminClient, ResourcePatternType, ResourceType
from harness import wait_for

from backup.clients import consumer, producer, read, read_with_kafka, write


def records(nodes, topic):
    return [json.loads(line) for line in nodes.run(f"consume {topic} --from earliest --until-end --format json").splitlines()]


def move(kafka, directory, options=""):
    return f"kafka move --from {kafka.address('kafka')} --bucket {directory.url} {options}"


def commit(kafka, topic, offset):
    group = consumer(kafka, group_id="billing")
    group.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)
    group.close()


@pytest.mark.quick
def test_records_keep_their_offsets_and_a_group_goes_on_where_it_was(directory, start):
    kafka, nodes = start(""), start(directory.url)
    kafka.run("cluster set retention.ms=2592000000")
    for topic in ["payments", "trimmed", "empty"]:
        kafka.create_topic(topic, 1)
    kafka.run("acl add * write --topic payments")
    kafka.run("acl add Group:interns write --topic payments --deny --host 10.0.0.0/8")
    kafka.run("quota set shop --produce 1MiB")
    write(kafka, "trimmed", range(10))
    writer = producer(kafka, transactional_id="shop", compression_type="lz4")
    writer.init_transactions()
    for value in ["paid", "cancelled", "last"]:
        writer.begin_transaction()
        writer.produce("payments", value, key="k", headers={"h": None})
        writer.flush()
        if value != "last":
            writer.commit_transaction() if value == "paid" else writer.abort_transaction()

    planned = nodes.json(move(kafka, directory, "--dry-run"))
    assert (len(planned["topics"]), planned["rules"], planned["quotas"], directory.objects("*.point")) == (3, 2, 1, [])
    assert {topic["name"]: topic["offsets_left"] for topic in nodes.json(move(kafka, directory))["topics"]}["payments"] == 1
    assert nodes.json(move(kafka, directory, "--verify"))["compared_records"] == 11
    assert "open transaction" in nodes.attempt(move(kafka, directory, "--finish")).stderr
    assert nodes.json("topic list") == nodes.json("group list") == []
    wait_for("the coordinators exist before the clients' pause", lambda: nodes.status()["partitions"])

    writer.commit_transaction()
    kafka.run("topic delete-records trimmed --partition 0 --before 4 --yes")
    commit(kafka, "payments", 2)
    for _ in range(2):
        nodes.run(move(kafka, directory, "--finish"))
    for topic in ["payments", "trimmed", "empty"]:
        assert records(nodes, topic) == records(kafka, topic)
    assert read_with_kafka(nodes, "payments") == ["paid", "last"]
    assert nodes.committed_offsets("billing")[0][0] == 2 and "2592000000" in nodes.run("topic describe payments")
    assert [nodes.json(f"{kind} list") for kind in ["acl", "quota"]] == [kafka.json(f"{kind} list") for kind in ["acl", "quota"]]
    write(nodes, "payments", ["new"])
    assert records(nodes, "payments")[-1]["offset"] == 6
    # Kafka may abort a dead producer's transaction after the move. That adds offsets, but no record.
    writer.begin_transaction()
    writer.produce("payments", "never")
    writer.flush()
    assert "Kafka now ends at 7" in nodes.attempt(move(kafka, directory, "--verify")).stderr
    writer.abort_transaction()
    wait_for("the transaction has its marker", lambda: nodes.attempt(move(kafka, directory, "--verify")).returncode == 0)
    nodes.run(move(kafka, directory, "--finish"))
    write(kafka, "trimmed", ["late"])
    for step, problem in [("--verify", "Kafka now ends at 11"), ("--finish", "records that Highwater lacks")]:
        assert problem in nodes.attempt(move(kafka, directory, step)).stderr


@pytest.mark.parametrize("later_lifetime_ms", [0, 86_400_000])
def test_a_topic_starts_over_if_it_was_created_again_or_a_tombstone_may_be_gone(directory, start, later_lifetime_ms):
    kafka, nodes = start(""), start(directory.url)
    kafka.create_topic("orders", 1)
    kafka.run("topic create table --partitions 1 --config cleanup.policy=compact --config delete.retention.ms=0")
    write(kafka, "orders", ["first life"])
    kafka.run("produce table --format json", input='{"key":"gone","value":"x"}\n{"key":"kept","value":"y"}\n')
    nodes.run(move(kafka, directory))
    kafka.run("topic delete orders --yes")
    kafka.create_topic("orders", 1)
    write(kafka, "orders", ["second", "life"])
    assert "orders-0: offset 0 differs" in nodes.attempt(move(kafka, directory, "--verify")).stderr
    kafka.run("produce table --format json", input='{"key":"gone","value":null}\n{"key":"kept","value":"z"}\n')
    kafka.run("topic compact table")
    kafka.run(f"topic alter table --set delete.retention.ms={later_lifetime_ms}")
    nodes.run(move(kafka, directory, "--finish"))
    assert read(nodes, "orders") == ["second", "life"] and ("gone", "x") not in nodes.records("table")


def test_what_cannot_move_is_named_before_anything_changes(directory, start, tmp_path):
    kafka, nodes = start(""), start(directory.url)
    for cluster, topic in [(kafka, "orders"), (kafka, "taken"), (nodes, "taken"), (nodes, "own")]:
        cluster.create_topic(topic, 1)
    kafka.run("acl add ada read --topic *")
    # Only Kafka's protocol accepts these.
    denial = {"host": "*", "operation": AclOperation.ALL, "permission_type": AclPermissionType.DENY, "resource_pattern_type": ResourcePatternType.LITERAL}
    admin = AdminClient({"bootstrap.servers": kafka.address("kafka")})
    rules = [AclBinding(ResourceType.TOPIC, "orders", principal="User:admin", **denial), AclBinding(ResourceType.GROUP, "a,b", principal="User:ada", **denial)]
    for created in admin.create_acls(rules).values():
        created.result()
    for step in ["--dry-run", "--finish"]:
        refused = nodes.attempt(move(kafka, directory, step))
        assert refused.returncode == 1 and "already has a topic taken" in refused.stderr and "deny rule of User:admin" in refused.stderr
        assert "deny rule of User:ada for a,b cannot move" in refused.stderr
    assert "would also open own" in nodes.attempt(move(kafka, directory, "--dry-run")).stderr
    assert nodes.json("acl list") == []
    assert "no topic that matches 'ordres'" in nodes.attempt(move(kafka, directory, "--dry-run --topics ordres,taken")).stderr
    (tmp_path / "elsewhere").mkdir()
    elsewhere = f"kafka move --from {kafka.address('kafka')} --bucket {(tmp_path / 'elsewhere').as_uri()}"
    assert "the copy fails unless" in nodes.attempt(elsewhere, "--dry-run").stderr
    assert "must be their storage.url" in nodes.attempt(elsewhere).stderr
    nodes.run(move(kafka, directory, "--finish --topics orders --skip-rules"))
    assert read(nodes, "orders") == [] and nodes.json("acl list") == []
    assert "no rule can deny the user admin" in kafka.attempt("cluster status").stdout


def test_a_dry_run_names_a_topic_that_kafkas_user_may_not_read(directory, start):
    kafka, nodes = start(""), start(directory.url)
    kafka.create_topic("payroll", 1)
    write(kafka, "payroll", ["secret"])
    kafka.run("acl add * read --topic payroll --deny")
    refused = nodes.attempt(move(kafka, directory, "--dry-run"))
    assert refused.returncode == 1 and "refuses to read payroll-0 at offset 0: its user needs Read" in refused.stderr


def test_verify_advises_deleting_the_folder_only_while_no_moved_topic_needs_it(directory, start):
    kafka, nodes = start(""), start(directory.url)
    for topic in ["orders", "later"]:
        kafka.create_topic(topic, 1)
        write(kafka, topic, ["first life"])
    nodes.run(move(kafka, directory))
    kafka.run("topic delete later --yes")
    kafka.create_topic("later", 1)
    write(kafka, "later", ["second life"])
    assert "delete the folder" in nodes.attempt(move(kafka, directory, "--verify --topics later")).stderr
    nodes.run(move(kafka, directory, "--finish --topics orders"))
    differences = nodes.attempt(move(kafka, directory, "--verify --topics later")).stderr
    assert "offset 0 differs" in differences and "delete the folder" not in differences


def test_a_consumer_that_has_not_committed_yet_holds_up_the_finish(directory, start):
    kafka, nodes = start(""), start(directory.url)
    for topic in ["orders", "other"]:
        kafka.create_topic(topic, 1)
    write(kafka, "orders", ["first"])
    member = consumer(kafka, group_id="billing", enable_auto_commit=False)
    member.subscribe(["orders"])
    wait_for("it has joined", lambda: member.poll(0.1) is not None)
    assert "the group billing has members: stop them" in nodes.attempt(move(kafka, directory, "--finish")).stderr
    assert "billing has members, but no offsets" in nodes.json(move(kafka, directory, "--finish --topics other"))["warnings"][0]
    member.close()
    nodes.run(move(kafka, directory, "--finish"))


def test_a_later_finish_undoes_nothing_in_highwater_and_opens_no_topic_with_a_revoked_rule(directory, start):
    kafka, nodes = start(""), start(directory.url)
    for topic in ["orders", "payroll"]:
        kafka.create_topic(topic, 1)
    write(kafka, "orders", range(9))
    commit(kafka, "orders", 8)
    for command in ["acl add ada read --topic *", "acl add bob read --topic pay*", "quota set shop --produce 1MiB"]:
        kafka.run(command)
    nodes.run(move(kafka, directory, "--finish --topics orders"))

    nodes.run("acl remove ada read --topic *")
    nodes.run("quota set shop --produce 2MiB")
    commit(nodes, "orders", 3)
    quotas = nodes.json("quota list")
    # This keeps stray producers away from the old topic.
    kafka.run("acl add * write --topic orders --deny")
    kafka.run("acl remove bob read --topic pay*")
    assert "it would open payroll" in nodes.attempt(move(kafka, directory, "--finish")).stderr
    nodes.run("acl remove bob read --topic pay*")
    nodes.run(move(kafka, directory, "--finish"))
    assert (nodes.json("acl list"), nodes.json("quota list"), nodes.committed_offsets("billing")[0][0]) == ([], quotas, 3)


def test_topics_and_groups_are_left_out_by_name(directory, start):
    kafka, nodes = start(""), start(directory.url)
    for topic in ["orders", "canary"]:
        kafka.create_topic(topic, 1)
        write(kafka, topic, ["first"])
    commit(kafka, "orders", 1)
    monitor = consumer(kafka, group_id="monitor")
    monitor.subscribe(["orders"])
    wait_for("it has joined", lambda: monitor.poll(0.1) is not None)
    monitor.commit(asynchronous=False)
    assert "'carary' of --exclude-topics" in nodes.attempt(move(kafka, directory, "--dry-run --exclude-topics carary")).stderr
    nodes.run(move(kafka, directory, "--finish --exclude-topics can.* --exclude-groups monitor"))
    assert ([it["name"] for it in nodes.json("topic list")], [it["group"] for it in nodes.json("group list")]) == (["orders"], ["billing"])


def test_the_defaults_of_the_new_cluster_do_not_replace_the_moved_settings(directory, start):
    kafka, nodes = start(""), start(directory.url)
    kafka.create_topic("orders", 1)
    nodes.run("cluster set message.timestamp.type=LogAppendTime")
    nodes.run(move(kafka, directory, "--finish"))
    assert re.search(r"message.timestamp.type +CreateTime", nodes.run("topic describe orders"))


def test_the_dry_run_warns_if_transactions_would_have_less_time(directory, start):
    kafka, nodes = start(""), start(directory.url)
    kafka.create_topic("orders", 1)
    kafka.run("cluster set transaction.max.timeout.ms=7200000")
    advice = "cluster set transaction.max.timeout.ms=7200000"
    assert any(advice in warning for warning in nodes.json(move(kafka, directory, "--dry-run"))["warnings"])
    nodes.run(advice)
    assert not any("transaction" in warning for warning in nodes.json(move(kafka, directory, "--dry-run"))["warnings"])


def test_the_dry_run_counts_the_rules_and_sees_a_group_that_runs_in_highwater(directory, start, tmp_path):
    kafka, nodes = start(""), start(directory.url)
    for cluster, topic in [(kafka, "orders"), (nodes, "own")]:
        cluster.create_topic(topic, 1)
        write(cluster, topic, ["first"])
        rules = ", ".join(f"{{ topic = '{topic}-{number}', to = ['read'] }}" for number in range(5001))
        (tmp_path / "rules.toml").write_text(f"users.ada.allow = [{rules}]")
        cluster.run("apply", tmp_path / "rules.toml")
    commit(kafka, "orders", 1)
    member = consumer(nodes, group_id="billing")
    member.subscribe(["own"])
    wait_for("it has joined", lambda: member.poll(0.1) is not None)
    for step in ["--dry-run", "--finish"]:
        refusal = nodes.attempt(move(kafka, directory, step)).stderr
        assert "would have 10002 access rules" in refusal and "members in Highwater: leave it out with --exclude-groups 'billing'" in refusal
    assert [topic["name"] for topic in nodes.json("topic list")] == ["own"]


def test_a_second_attempt_brings_the_offsets_that_have_risen_in_kafka(directory, start):
    kafka, nodes = start(""), start(directory.url)
    for topic in ["orders", "payouts"]:
        kafka.create_topic(topic, 1)
        write(kafka, topic, range(9))
    commit(kafka, "payouts", 4)
    nodes.run(move(kafka, directory, "--finish"))
    write(kafka, "orders", ["late"])
    commit(kafka, "payouts", 9)
    found = nodes.attempt(move(kafka, directory, "--dry-run")).stderr
    assert "orders has changed since it moved" in found and "billing has read on in Kafka since payouts moved" in found
    nodes.run("topic delete orders --yes")
    nodes.run(move(kafka, directory, "--finish"))
    assert nodes.committed_offsets("billing")[0][0] == 9


def test_the_status_names_a_deleted_rehearsal_that_still_needs_the_folder(directory, start):
    kafka, nodes = start(""), start(directory.url)
    kafka.create_topic("orders", 1)
    write(kafka, "orders", ["first"])
    nodes.run("topic restore orders --as orders-test --from", nodes.json(move(kafka, directory))["folder"])
    nodes.run("topic delete orders-test --yes")
    wait_for("the status names it", lambda: "can be brought back: orders-test" in nodes.attempt("cluster status").stdout)
