"""Consuming as a member of a group."""

from typing import Any

from harness import wait_for

from http_api.api import Api


def next_records(api: Api, topic: str, token: str = "", max_records: int = 1) -> dict[str, Any]:
    """Polls in the group that has the topic's name, until a response has records."""
    name, page = topic.split("/")[2], {"token": token}

    def poll() -> bool:
        page.update(api.post(f"/groups/{name}/poll", topics=[name], token=page["token"], max_records=max_records))
        return bool(page["records"])

    wait_for("a poll has records", poll)
    return page


def test_the_next_member_continues_after_what_was_committed(api, topic):
    name = topic.split("/")[2]
    api.write(topic, "abc", partition=1, key_base64="/w==")
    first = next_records(api, topic)
    assert first["owned_partitions"] == 3
    [record] = first["records"]
    assert (record["topic"], record["partition"], record["key_base64"], record["value"]) == (name, 1, "/w==", "a")
    second = next_records(api, topic, first["token"])
    api.post(f"/groups/{name}/commit", token=second["token"], leave=True, abandon=True)
    again = next_records(api, topic)
    assert again["records"] == second["records"]
    api.post(f"/groups/{name}/commit", token=again["token"], leave=True)
    assert next_records(api, topic)["records"][0]["value"] == "c"


def test_a_member_commits_a_part_of_a_page_while_it_goes_on_and_when_it_leaves(api, topic):
    name = topic.split("/")[2]
    api.write(topic, "abc", partition=1)
    token = next_records(api, topic, max_records=3)["token"]

    def commit(offset: int, **more: bool) -> dict[str, Any]:
        offsets = [{"topic": name, "partition": 1, "offset": offset}]
        return api.post(f"/groups/{name}/commit", token=token, offsets=offsets, abandon=True, **more)

    assert commit(1, renew=True) == {"is_partial": True, "should_poll": False}
    commit(2, leave=True)
    assert next_records(api, topic)["records"][0]["value"] == "c"


def test_an_operator_removes_a_member_that_has_crashed(api, topic):
    name = topic.split("/")[2]
    api.write(topic, "a")
    uncommitted = next_records(api, topic)["records"]
    [member] = api.get(f"/groups/{name}")["members"]
    api.call("DELETE", f"/groups/{name}/members/{member['member_id']}")
    assert next_records(api, topic)["records"] == uncommitted
    assert "has no member" in api.refusal(409, "DELETE", f"/groups/{name}/members/{member['member_id']}")


def test_a_wrong_poll_says_what_is_wrong(api, topic):
    topics = [topic.split("/")[2]]
    token = api.post("/groups/wrong/poll", topics=topics)["token"]
    for status, group, fields, message in [
        (404, "wrong", {"topics": ["mistyped"]}, "no topic 'mistyped'"),
        (400, "wrong", {"token": "AAAA"}, "damaged"),
        (400, "other", {"token": token}, "another group"),
        (400, "wrong", {"lease_ms": 5}, "from 1000"),
        (400, "wrong", {"token": token, "manual_commit": True}, "poll without a token"),
    ]:
        assert message in api.refusal(status, "POST", f"/groups/{group}/poll", json={"topics": topics, **fields})
