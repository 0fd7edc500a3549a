"""Imports and exports definitions files, by the command line and at startup."""

import base64
import hashlib
import json

import pika
import pytest
from harness import Cluster

from rabbitmq.brokers import PASSWORD, confirming, connection, management, next_message


def queue(host, name, arguments={}):
    return {"vhost": host, "name": name, "durable": True, "auto_delete": False, "arguments": arguments}


def binding(host, source, destination):
    return {"vhost": host, "source": source, "destination": destination, "destination_type": "queue", "routing_key": "#"}


def permission(host, user):
    return {"vhost": host, "user": user, "configure": ".*", "write": ".*", "read": ".*"}


def hashed(algorithm):
    return base64.b64encode(b"salt" + hashlib.new(algorithm, b"salt" + PASSWORD.encode()).digest()).decode()


def installation(host):
    """Has an object of each kind."""
    cap = {"pattern": ".", "definition": {"max-length": 50}, "priority": 0, "apply-to": "queues"}
    return {
        "vhosts": [{"name": host, "limits": [], "metadata": {"description": "Büro", "default_queue_type": "undefined"}}],
        "users": [{"name": host, "password": PASSWORD, "tags": "management, own", "limits": {"max-channels": 9}}],
        "permissions": [permission(host, host)],
        "topic_permissions": [{"vhost": host, "user": host, "exchange": "events", "write": "^a", "read": ".*"}],
        "global_parameters": [{"name": host, "value": {"a": [1]}}],
        "parameters": [
            {"vhost": host, "component": "vhost-limits", "name": "limits", "value": {"max-queues": 2}},
            {"vhost": host, "component": "operator_policy", "name": "cap", "value": cap},
        ],
        "policies": [{"vhost": host, "name": "all", "pattern": r"^(?!amq\.)", "definition": {"message-ttl": 600_000}}],
        "exchanges": [{"vhost": host, "name": "events", "type": "topic"}],
        "queues": [queue(host, "Aufträge", {"x-queue-type": "quorum", "own": [1, {"a": 0.5}]})],
        "bindings": [binding(host, "events", "Aufträge")],
    }


def load(nodes, definitions, *options):
    done = nodes.attempt("rabbitmq import - --output=json", *options, input=json.dumps(definitions))
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    assert done.returncode == bool(report["problems"])
    return report


def changes(report):
    assert report["problems"] == []
    return sum(count["created"] + count["changed"] for count in report["counts"].values())


def hosts(nodes):
    return [host["name"] for host in nodes.json("rabbitmq vhost list")]


def assert_each_is_named(lines, *causes):
    assert [cause for cause in causes if not any(cause in line for line in lines)] == [], lines
    assert len(lines) == len(causes), lines


def test_a_dry_run_predicts_the_import_and_a_repetition_changes_nothing(guarded, connect):
    file = installation("whole")
    predicted = load(guarded, file, "--dry-run")
    assert changes(predicted) == 11 and "whole" not in hosts(guarded)
    assert "Aufträge" not in guarded.log()
    assert load(guarded, file) == predicted | {"imported": True}
    assert "set policy 'all' in vhost 'whole'" in guarded.log() and PASSWORD not in guarded.log()

    channel = confirming(connect(guarded, "whole", "whole"))
    assert changes(load(guarded, file)) == 0
    channel.queue_declare("Aufträge", durable=True, arguments={"x-queue-type": "quorum"})
    channel.basic_publish("events", "a", b"routed")
    assert next_message(channel, "Aufträge")[2] == b"routed"


def test_an_export_recreates_the_installation_with_its_passwords(broker, guarded, connect):
    def exported(nodes):
        lists = {name: entries for name, entries in nodes.json("rabbitmq export").items() if isinstance(entries, list)}
        return {name: [entry for entry in entries if "copied" in entry.values()] for name, entries in lists.items()}

    file = installation("copied")
    assert_each_is_named(load(broker, file)["notes"], "not enforced")
    channel = connect(broker, "copied").channel()
    channel.queue_declare("private", exclusive=True)
    channel.queue_bind("private", "events")

    export = exported(broker)
    assert (export["queues"], export["parameters"]) == (file["queues"], file["parameters"])
    assert changes(load(broker, export)) == 0
    assert changes(load(guarded, export)) == 11 and exported(guarded) == export
    connect(guarded, "copied", "copied")


def test_an_export_leaves_out_what_rabbitmq_4_refuses_and_says_so(broker, host):
    mirrored = {"vhost": host, "name": "ha", "pattern": "", "definition": {"ha-mode": "all", "max-length": 1}}
    load(broker, {"policies": [mirrored], "queues": [queue(host, "q", {"x-delivery-limit": 3})]})
    broker.run("queue alter q --max-messages 7 --vhost", host)
    done = broker.attempt("rabbitmq export --vhost", host)
    export = json.loads(done.stdout)
    assert export["policies"][0]["definition"] == {"max-length": 1}
    assert export["queues"][0]["arguments"] == {"x-queue-type": "classic"}
    assert_each_is_named(done.stderr.splitlines(), "ha-mode", "x-delivery-limit", "queue alter")


def test_the_file_of_one_host_goes_into_the_named_host(broker, host):
    load(broker, installation("single"))
    export = broker.json("rabbitmq export --vhost single")
    assert_each_is_named(load(broker, export)["problems"], "--vhost")
    load(broker, export, "--vhost", host)
    assert broker.json("rabbitmq export --vhost", host) == export | {"original_vhost_name": host}
    mixed = {"queues": [queue("a", "q"), queue("b", "q")]}
    assert_each_is_named(load(broker, mixed, "--vhost", host)["problems"], "several vhosts")


def test_a_bad_file_changes_nothing_and_every_cause_is_named(broker):
    file = installation("bad")
    file["users"] += [{"name": "damaged", "password_hash": "?", "tags": []}, 7]
    file["permissions"] += [permission("bad", "nobody"), permission("bad", "damaged"), permission("bad", "guest")]
    file["permissions"].append(permission("/", "bad") | {"write": "(open", "read": "[open"})
    file["queues"] += [
        queue("bad", "typed", {"x-message-ttl": "soon", "x-overflow": "up"}), queue("bad", "fits"), queue("bad", "surplus"),
        queue("nowhere", "q"), queue("/", "view", {"x-queue-type": "stream", "x-topic": "absent", "x-partition": 0}),
    ]
    file["bindings"] += [binding("bad", "from", "to"), binding("bad", "events", "typed")]
    assert_each_is_named(
        load(broker, file, "--skip-unsupported")["problems"],
        "damaged", "entry 3 of 'users'", "nobody", "(open", "[open", "x-message-ttl", "x-overflow", "surplus",
        "nowhere", "absent", "no exchange 'from'", "no queue 'to'",
    )
    assert '"bad"' not in broker.run("rabbitmq export")


def test_what_is_unsupported_fails_the_import_unless_it_is_skipped(broker):
    file = installation("plugins")
    file["parameters"].append({"vhost": "plugins", "component": "shovel", "name": "s", "value": {}})
    file["policies"][0]["definition"]["federation-upstream-set"] = "all"
    file["exchanges"].append({"vhost": "plugins", "name": "dice", "type": "x-random"})
    file["bindings"].append(binding("plugins", "dice", "Aufträge"))
    assert_each_is_named(load(broker, file)["problems"], "shovel", "federation", "x-random")
    report = load(broker, file, "--skip-unsupported")
    assert changes(report) == 11
    assert_each_is_named(report["skipped"], "shovel", "federation", "x-random", "binding from 'dice'")


def test_bindings_to_missing_queues_fail_the_import_unless_they_are_skipped(broker, host):
    file = {"queues": [queue(host, "here")], "bindings": [binding(host, "amq.topic", to) for to in ["a", "here", "b"]]}
    assert ["--skip-dangling-bindings" in line for line in load(broker, file)["problems"]] == [True, False]
    report = load(broker, file, "--skip-dangling-bindings")
    assert changes(report) == 2
    assert_each_is_named(report["skipped"], "no queue 'a'", "no queue 'b'")


def test_an_existing_queue_stays_and_its_difference_is_reported(broker, host, channel):
    channel.queue_declare("kept", durable=True)
    report = load(broker, {"queues": [queue(host, "kept", {"x-max-length": 1})]})
    assert changes(report) == 0
    assert_each_is_named(report["notes"], "x-max-length=none, not 1")


def test_a_file_saved_on_windows_gives_the_same_result(broker, tmp_path):
    load(broker, installation("windows"))
    expected, saved = load(broker, installation("windows")), tmp_path / "saved.json"
    text = json.dumps(installation("windows"), indent=4, ensure_ascii=False).replace("\n", "\r\n")
    for encoding in ["utf-8", "utf-16-le", "utf-16-be"]:
        saved.write_bytes(f"\ufeff{text}".encode(encoding))
        assert broker.json("rabbitmq import", saved) == expected, encoding
    saved.write_bytes(text.encode("utf-16-le"))
    assert "line 1 is not UTF-8" in broker.attempt("rabbitmq import", saved).stderr
    saved.write_bytes(text.encode("cp1252"))
    assert "line 7 is not UTF-8" in broker.attempt("rabbitmq import", saved).stderr


def test_a_file_may_exceed_the_usual_size_of_a_grpc_message(broker, host):
    assert changes(load(broker, {"explanation": "x" * (5 << 20), "exchanges": [{"vhost": host, "name": "x"}]})) == 1


def test_users_keep_their_passwords_and_their_names(guarded, connect):
    users = [
        {"name": "admin", "password_hash": hashed("sha256")},
        {"name": "from-3.5", "password_hash": hashed("md5")},
        {"name": "long-hash", "password_hash": hashed("sha512"), "hashing_algorithm": "rabbit_password_hashing_sha512"},
        {"name": "no-hash", "password_hash": ""},
    ]
    permissions = [permission("/", user["name"]) for user in users]
    definitions = {"users": [user | {"tags": ""} for user in users], "permissions": permissions}
    report = load(guarded, definitions)
    assert changes(load(guarded, definitions)) == 0
    assert_each_is_named(report["notes"], "call it 'rabbitmq-admin'")
    for user in ["admin", "rabbitmq-admin", "from-3.5", "long-hash"]:
        connect(guarded, "/", user)
    for user, password in [("admin", "wrong"), ("no-hash", "")]:
        with pytest.raises(pika.exceptions.ProbableAuthenticationError):
            connect(guarded, "/", user, password)


def test_an_import_opens_no_topic_and_needs_an_administrator(guarded, connect):
    guarded.create_topic("import-ledger", 1)
    guarded.run("produce import-ledger", input="secret\n")
    users = [{"name": f"import-{tag}", "password": PASSWORD, "tags": tag} for tag in ["administrator", "policymaker"]]
    load(guarded, {"users": users, "permissions": [permission("/", user["name"]) for user in users]})
    administrator, policymaker = (management(guarded, user["name"]) for user in users)
    assert [policymaker.send(method, "/definitions", json={}).status_code for method in ["GET", "POST"]] == [401, 401]

    view = queue("views", "view", {"x-queue-type": "stream", "x-topic": "import-ledger", "x-partition": 0})
    refused = administrator.send("POST", "/definitions", json={"vhosts": [{"name": "views"}], "queues": [view]})
    assert "no right" in refused.text and "views" not in hosts(guarded)

    load(guarded, {"queues": [queue("/", "import-ledger")]})
    channel = confirming(connect(guarded, "/", "import-policymaker"))
    channel.basic_publish("", "import-ledger", b"own")
    assert next_message(channel, "import-ledger")[2] == b"own"
    assert guarded.records("import-ledger") == [("", "secret")]

    # The file replaces the password with which it is sent.
    file = installation("delegated")
    file["users"].append(users[0] | {"password": "another"})
    administrator.post("/definitions", **file)
    assert changes(load(guarded, file)) == 0


def test_commands_change_only_what_they_name(guarded, connect):
    assert guarded.json("rabbitmq vhost create typed --max-queues 3") == {"created": True}
    guarded.run("rabbitmq vhost set typed --default-queue-type quorum")
    typed = {"name": "typed", "default_queue_type": "quorum", "limits": {"max-queues": 3}, "description": ""}
    assert typed in guarded.json("rabbitmq vhost list")
    guarded.run("rabbitmq user create typist --password-file -", input=PASSWORD + "\r\n")
    guarded.run("rabbitmq user set typist --tags monitoring")
    assert {"name": "typist", "tags": ["monitoring"], "limits": {}} in guarded.json("rabbitmq user list")
    guarded.run("rabbitmq permission set typist --vhost typed --configure .* --write .* --read .*")
    assert guarded.json("rabbitmq permission list --vhost typed") == [permission("typed", "typist")]
    connect(guarded, "typed", "typist")
    guarded.run('rabbitmq policy set cap ^q {"max-length":1} --vhost typed --operator')
    assert "max-length=1" in guarded.run("rabbitmq policy list --vhost typed --operator")

    assert "confirmation" in guarded.attempt("rabbitmq vhost delete typed").stderr
    for words in [
        "policy delete cap --vhost typed --operator", "permission delete typist --vhost typed", "user delete typist",
        "vhost delete typed --yes",
    ]:
        assert guarded.json(f"rabbitmq {words}") == {"deleted": True}
        assert "there is no" in guarded.attempt(f"rabbitmq {words}").stderr


def test_nodes_with_the_same_file_are_ready_only_after_the_import(tmp_path):
    saved, file = tmp_path / "definitions.json", installation("boot")
    saved.write_text(json.dumps(file))
    with Cluster(tmp_path, 3, {"definitions.file": saved, "groups.shards": 1}) as nodes:
        assert changes(load(nodes, file, "--dry-run")) == 0
        assert nodes.json("topic describe _queue.-vboot.Auftr-c3-a4ge")["replication_factor"] == 3
        with connection(nodes, "boot", node=2) as opened:
            confirming(opened).basic_publish("events", "a", b"kept")

        nodes.stop_node(3)
        file["queues"].append(queue("boot", "later"))
        saved.write_text(json.dumps(file))
        nodes.start_node(3)
        nodes.wait_until_ready(3)
        with connection(nodes, "boot", node=3) as opened:
            opened.channel().queue_declare("later", passive=True)
            assert next_message(opened.channel(), "Aufträge")[2] == b"kept"


def test_a_bad_file_stops_the_start_with_all_causes(broker, tmp_path):
    saved = tmp_path / "definitions.json"
    saved.write_text(json.dumps({"users": [{"tags": ""}], "bindings": [binding("/", "amq.topic", "lost")]}))
    done = broker.attempt("dev --port 0 --data", tmp_path / "data", "--definitions", saved)
    assert done.returncode == 1 and "'name' is missing" in done.stderr and "no queue 'lost'" in done.stderr
