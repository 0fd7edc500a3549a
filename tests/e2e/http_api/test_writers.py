"""Writing with a token, at an expected offset, and in a transaction."""

import pytest
import requests
from harness import wait_for


# A long list is parsed record by record.
@pytest.mark.parametrize("count", [1, 2000])
def test_a_repeated_write_is_stored_once_and_a_used_token_is_refused(api, count):
    api.post("/topics", name=f"repeated-{count}", partitions=3)
    topic = f"/topics/repeated-{count}"
    token, path = api.post(f"{topic}/writers")["token"], f"{topic}/records"
    first, second = ([{"key": str(key), "value": value} for key in range(count)] for value in "ab")
    written = api.post(path, token=token, records=first)
    assert api.post(path, token=token, records=first)["records"] == written["records"]
    assert "token of the last response" in api.refusal(409, "POST", path, json={"token": token, "records": second})
    api.post(path, token=written["token"], records=second)
    assert sorted(api.values(path)) == ["a"] * count + ["b"] * count
    assert "token" not in api.post(path, records=first)


def test_a_write_at_another_offset_than_expected_is_a_conflict(api, topic):
    path = f"{topic}/record?key=k&expected_offset=0"
    api.call("POST", path, data="a")
    assert api.call("POST", path, 409, data="b")["error"]["code"] == "OFFSET_MISMATCH"
    api.post(f"{topic}/records", expected_offset=1, records=[{"key": "k", "value": "c"}])
    assert api.values(f"{topic}/records") == ["a", "c"]


def test_only_the_records_of_a_committed_transaction_are_read(api, topic):
    started = api.wait_for_success("POST", "/transactions/script/init", json={"timeout_ms": 60000})
    handle, token = started["next"], api.post(f"{topic}/writers")["token"]
    for value in ["aborted", "committed"]:
        records = [{"key": "k", "value": value}]
        token = api.post(f"{topic}/records", transaction=handle, token=token, records=records)["token"]
        handle = api.post("/end-transaction", transaction=handle, commit=value == "committed")["next"]
    assert wait_for("the commit is visible", lambda: api.values(f"{topic}/records")) == ["committed"]


@pytest.mark.parametrize(("count", "code"), [(1, "INVALID_TIMESTAMP"), (2000, "INVALID_REQUEST")])
def test_the_metrics_count_writes_refusals_and_reads_as_grpc_calls(node, api, count, code):
    def calls(method: str, status: str) -> float:
        lines = requests.get(f"http://{node.address('http')}/metrics").text.splitlines()
        parts = ["highwater_requests_total{", f'method="{method}"', f'code="{status}"']
        return sum(float(line.split()[-1]) for line in lines if all(part in line for part in parts))

    api.post("/topics", name=f"counted-{count}", partitions=1)
    path = f"/topics/counted-{count}/records"
    before = {call: calls(*call) for call in [("Produce", "OK"), ("Produce", "INVALID_ARGUMENT"), ("Fetch", "OK")]}
    api.post(path, records=[{"value": "a"}] * count)
    assert api.call("POST", path, 400, json={"records": [{"timestamp_ms": -2}] * count})["error"]["code"] == code
    assert api.values(path) == ["a"] * count
    for call, earlier in before.items():
        assert calls(*call) > earlier, call
