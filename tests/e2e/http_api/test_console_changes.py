"""Each change in the console. Its button and the command that it shows must do the same."""

import json
import re
import subprocess

import pytest
from harness import wait_for
from playwright.sync_api import expect

both_ways = pytest.mark.parametrize("by", ["button", "command"])
AWKWARD = "-it's $(echo run) `echo too`\n\\ \u202e ü"


def test_the_topic_of_a_queue_is_marked_and_its_dialog_warns(console, node):
    node.run("queue create marked")
    console.open("/topics?contains=marked").shows(re.compile("marked queue"))
    console.open("/topics/marked").press("Delete")
    console.shows("Delete topic and queue", "the queue marked. That queue is deleted too")


@both_ways
def test_a_topic_is_created_changed_written_deleted_and_restored(console, api, by):
    name, path = f"by-{by}", f"/topics/by-{by}"

    def setting():
        return next(entry["value"] for entry in api.get(path)["configs"] if entry["name"] == "retention.bytes")

    console.open("/topics").press("Create topic")
    console.fill(name=name, partitions="2", settings="retention.bytes=5GB")
    console.check_layout("create-topic")
    console.confirm(by)
    assert (len(api.get(path)["partitions"]), setting()) == (2, "5000000000")
    for value, expected in [("7GiB", str(7 << 30)), ("", "-1")]:
        console.open(f"{path}/settings").press("Change", row="retention.bytes")
        console.fill(value=value)
        console.confirm(by)
        assert setting() == expected
    console.press("Add partitions")
    console.confirm(by)
    console.press("Write a record")
    console.fill(key="-k 'k'", value=AWKWARD, headers="a=b=c", partition="2")
    console.confirm(by)
    [record] = api.get(f"{path}/records", partitions=2)["records"]
    assert (record["key"], record["value"], record["headers"]) == ("-k 'k'", AWKWARD, [{"key": "a", "value": "b=c"}])

    console.open(path).press("Delete")
    console.shows(f"This deletes {name} with its 3 partitions")
    console.page.keyboard.press("Enter")
    expect(console.dialog).to_have_count(0)
    api.get(path)
    console.press("Delete")
    console.confirm(by)
    api.refusal(404, "GET", path)
    console.open("/topics").press("Restore", row=name)
    console.confirm(by)
    wait_for("the record is back", lambda: api.send("GET", f"{path}/records").json().get("records") == [record])
    console.forgive("404")


@both_ways
def test_a_record_is_sent_again_and_its_key_gets_a_tombstone(console, api, by):
    name, path = f"again-{by}", f"/topics/again-{by}"
    api.post("/topics", name=name, partitions=3, configs={"cleanup.policy": "compact"})
    api.post("/topics", name=f"{name}.other", partitions=1)
    original = {"key_base64": "/w==", "value": AWKWARD, "headers": [{"key": "h", "value_base64": "/g=="}, {"key": "h"}]}
    api.post(f"{path}/records", records=[{**original, "partition": 2}])

    def contents(topic, partition):
        records = api.get(f"/topics/{topic}/records", partitions=partition)["records"]
        return [{field: record[field] for field in record.keys() - {"partition", "offset", "timestamp_ms"}} for record in records]

    for button, values in [("Send again", {"topic": f"{name}.other"}), ("Send again", {}), ("Write a tombstone", {})]:
        console.open(f"{path}/records").entries.first.click()
        console.press(button)
        console.fill(**values)
        console.check_layout(button.lower().replace(" ", "-"))
        console.confirm(by)
    assert contents(f"{name}.other", 0) == [original]
    assert contents(name, 2) == [original, original, {"key_base64": "/w==", "headers": []}]
    console.press("Write a record")
    console.fill(key="gone", kind="tombstone", partition="1")
    console.confirm(by)
    assert contents(name, 1) == [{"key": "gone", "headers": []}]


def test_a_refused_change_says_why_and_keeps_the_input(console):
    console.open("/topics").press("Create topic")
    console.fill(name="refused", settings="retention.ms=soon")
    console.press("Create topic")
    expect(console.dialog.get_by_role("alert")).to_contain_text("soon")
    console.fill(settings="")
    console.confirm()
    console.shows("Created refused.")
    console.forgive("400")


@both_ways
def test_offsets_change_only_after_a_preview_and_as_it_says(console, api, by):
    name, path = f"reset-{by}", f"/groups/reset-{by}"

    def committed():
        return api.get(path)["partitions"][0]["committed_offset"]

    api.post("/topics", name=name, partitions=1, configs={"retention.ms": "-1"})
    api.write(f"/topics/{name}", "abcd", timestamp_ms=1_600_000_000_000)
    api.write(f"/topics/{name}", "efghij")
    api.wait_for_success("POST", f"{path}/offsets", json={"offsets": [{"topic": name, "offset": 5}]})
    console.open(path).shows("No consumer is running")
    resets = [("+1", "skips up to 1", "6"), ("-1h 30m", "reads up to 2 again", "4"), ("latest", "skips up to 6", "10")]
    for to, effect, offset in [*resets, ("1700000000000", "reads up to 6 again", "4"), ("-99", "reads up to 4 again", "0")]:
        before = committed()
        console.press("Reset offsets")
        for position, shown in [("earliest", "again"), (to, effect)]:
            console.fill(to=position)
            console.press("Preview")
            expect(console.dialog.get_by_role("table")).to_contain_text(shown)
        assert committed() == before
        console.check_layout("reset")
        console.confirm(by)
        assert committed() == offset
    console.press("Delete")
    console.confirm(by)
    api.refusal(404, "GET", path)
    console.page.close()
    console.forgive("404")


@both_ways
def test_a_message_is_put_looked_at_moved_back_and_purged(console, api, by):
    name, path = f"tasks-{by}", f"/queues/tasks-{by}"
    console.open("/queues").press("Create queue")
    console.fill(name=name, dead=f"{name}.dead")
    console.confirm(by)
    api.post(f"{path}/bindings", exchange="shop", routing_keys=["order.*"])
    api.call("PUT", f"/policies/limit-{by}", json={"queues": name, "max_messages": 1234})
    console.open("/queues").shows(f"limit-{by}", "1,234", card="Policies")
    api.call("DELETE", f"/policies/limit-{by}")
    console.open(path).shows("shop", "order.*", card="Bindings")
    console.press("Put a message")
    console.fill(body=AWKWARD)
    console.confirm(by)
    console.open(f"{path}/messages").shows("$(echo run)")
    taken = api.post(f"{path}/take?wait_ms=60000&hold_ms=600000")["message"]
    assert (taken["body"], taken["is_redelivered"]) == (AWKWARD, False)
    console.open(path).shows("#0", "127.0.0.1", card="Held messages")
    api.post(f"{path}/held/{taken['receipt']}/reject", error="no such task")
    console.open(path).shows("no such task")
    for page, action, waiting in [(f"{path}.dead", "Move dead letters back", "1"), (path, "Purge", "0")]:
        console.open(page).press(action)
        console.confirm(by)
        assert api.get(path)["queue"]["waiting"] == waiting
    console.open(f"{path}.dead/messages").shows("The queue is empty")
    console.open(path).press("Delete")
    console.confirm(by)
    api.refusal(404, "GET", path)
    console.page.close()
    console.forgive("404")


@both_ways
def test_changes_in_a_virtual_host_leave_the_queue_with_that_name_in_another_host_alone(console, api, by):
    host, name = f"<b>it's/{by}?#", f"twin-{by}"

    def define(kind, **fields):
        api.call("PUT", f"/definitions/{kind}", json={"definition": json.dumps({"vhost": host, **fields})})

    def waiting():
        return [api.get(f"/queues/{name}", virtual_host=within)["queue"]["waiting"] for within in ["/", host]]

    define("vhosts", name=host)
    define("policies", name="short", pattern="^twin", definition={"max-length": 9})
    api.post("/queues", name=name)
    api.post(f"/queues/{name}/messages", messages=[{"body": "stays"}])
    console.open("/queues").fill(vhost=host)
    console.shows("No queues yet")
    console.press("Create queue")
    console.fill(name=name)
    console.confirm(by)
    define("bindings", source="amq.topic", destination=name, destination_type="queue", routing_key="<i>.#")
    for link, text in [("Virtual hosts", "Its queues"), (host, "max-length=9"), ("Its exchanges", "fanout"), ("amq.topic", "<i>.#")]:
        console.follow(link)
        console.shows(text)
    console.follow(name)
    console.press("Put a message")
    console.fill(body="goes")
    console.confirm(by)
    assert waiting() == ["1", "1"]
    console.follow("Messages")
    console.shows("goes")
    console.press("Purge")
    console.confirm(by)
    assert waiting() == ["1", "0"]
    console.press("Delete")
    console.confirm(by)
    api.refusal(404, "GET", f"/queues/{name}", params={"virtual_host": host})
    api.get(f"/queues/{name}")
    console.page.close()
    console.forgive("404")


@both_ways
def test_a_stuck_group_leads_to_its_transaction_which_can_be_aborted(console, node, api, by):
    name = f"held-back-{by}"
    api.post("/topics", name=name, partitions=1)
    api.wait_for_success("POST", f"/groups/{name}/offsets", json={"offsets": [{"topic": name}]})
    with subprocess.Popen(node.command("produce", name, "--atomic"), stdin=subprocess.PIPE, bufsize=0) as producer:
        producer.stdin.write(b"uncommitted\n")
        wait_for("the record is written", lambda: api.get(f"/topics/{name}")["partitions"][0]["offsets"]["high_watermark"] != "0")
        api.write(f"/topics/{name}", ["behind it"])
        console.open(f"/topics/{name}/records").shows("no committed record")
        console.open(f"/topics/{name}/records?search=behind").shows("An open transaction holds back 2 offsets")
        assert api.get(f"/topics/{name}/records", **{"from": "1"})["held_back"] == "1"
        console.open("/transactions").check_layout("transactions")
        console.open(f"/groups/{name}").shows("A transaction has been open")
        console.follow(api.get("/transactions")["transactions"][0]["transactional_id"])
        console.shows(name, card="Partitions whose readers wait")
        console.check_layout("transaction")
        console.press("Abort")
        console.confirm(by)
        assert wait_for("the transaction is aborted", lambda: api.values(f"/topics/{name}/records")) == ["behind it"]


@both_ways
def test_a_crashed_member_can_be_removed(console, api, by):
    group, token = f"orphaned-{by}", ""
    api.post("/topics", name=group, partitions=1)
    for _ in range(2):
        poll = {"topics": [group], "token": token, "instance_id": "biller-1"}
        token = api.wait_for_success("POST", f"/groups/{group}/poll", json=poll)["token"]
    console.open(f"/groups/{group}").shows("biller-1", card="Members")
    console.press("Remove")
    console.confirm(by)
    assert api.get(f"/groups/{group}")["members"] == []


def test_consumers_that_hang_or_crash_are_noticed_and_their_next_record_is_a_click_away(console, node, api, topic):
    name = topic.split("/")[-1]
    # More than fits into the pipe, which nobody reads.
    api.write(topic, ["poison " * 100_000], partition=1)
    with subprocess.Popen(node.command("consume", name, "--group=hanging", "--from=earliest"), stdout=subprocess.PIPE):

        def crash_once_more():
            page = {"records": [], "token": ""}
            while not page["records"]:
                page = api.wait_for_success("POST", "/groups/crashing/poll", json={"topics": [name], "token": page["token"]})
            api.post("/groups/crashing/commit", token=page["token"], leave=True, abandon=True)
            return sum("stall" in group for group in api.get("/groups", name_contains="ing")["groups"]) == 2

        wait_for("the node has noticed both groups", crash_once_more)
        assert re.search(r"crashing .* crashing for .* restarts\nhanging .* stuck for", node.run("group", "list"))
        assert f"highwater consume {name} --partition 1 --from 0" in node.run("group", "describe", "hanging")
        console.open("/groups?contains=ing").shows("crashingcrashing", "hangingstuck")
        console.check_layout("stalled-groups")
        for group, notice in [("crashing", "Consumers restart without progress"), ("hanging", "No progress")]:
            console.open(f"/groups/{group}").shows(f"{notice} in 1 partition")
            console.check_layout(group)
            console.follow("the next record")
            expect(console.entries).to_have_text([re.compile("poison")])


@both_ways
def test_users_and_rules_are_added_and_removed(console, api, by, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "password.txt").touch(0o600)
    (tmp_path / "password.txt").write_text("a long secret")
    console.open("/access").press("Set a password")
    console.fill(name="ada", password="a long secret")
    expect(console.dialog).not_to_contain_text("secret")
    console.confirm(by)
    for resource, name, shown in [("topic", "orders-*", "topic orders-*"), ("group", "*", "group *"), ("cluster", "", "cluster")]:
        console.press("Add a rule")
        console.fill(user="ada", effect="deny", operation="describe", resource=resource, name=name)
        console.confirm(by)
        console.shows("deny describe", shown, card="Rules")
        console.press("Remove")
        console.confirm(by)
        assert api.get("/access-rules")["rules"] == []
    console.nodes.run("acl", "add", "ada", "read", "--topic=orders")
    api.post("/quotas", user="ada", produce_bytes_per_second=100_000)
    console.press("Delete", row="ada")
    console.confirm(by)
    assert api.get("/users")["names"] == api.get("/access-rules")["rules"] == api.get("/quotas")["quotas"] == []
