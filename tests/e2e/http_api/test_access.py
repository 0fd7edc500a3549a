"""Who may use the API: logins, rights, quotas, the audit log, and foreign web pages."""

import re

import pytest
import requests
from harness import Cluster, wait_for

from http_api.api import Api, user
from http_api.registry import Registry


def all_routes(api):
    for path, methods in api.get("/openapi.json")["paths"].items():
        yield from ((method, re.sub(r"\{\w+}", "1", path.removeprefix("/v1"))) for method in methods)


def test_no_route_serves_a_client_without_a_login_even_on_this_machine(secure):
    stranger = Api(secure, headers={"highwater-forwarded": "1", "highwater-caller": "admin"})
    for method, path in all_routes(stranger):
        assert "log in" in stranger.refusal(401, method, path)
    assert "password is wrong" in Api(secure, auth=("admin", "guess")).refusal(401, "GET", "/topics")


def test_a_user_has_the_rights_of_the_rules_and_is_named_in_the_audit_log(secure, admin):
    for name in ["inbox", "outbox", "salaries"]:
        admin.post("/topics", name=name)
    clerk = user(secure, admin, "clerk", inbox="READ", outbox="WRITE")
    assert [topic["name"] for topic in clerk.get("/topics")["topics"]] == ["inbox", "outbox"]
    clerk.write("/topics/outbox", ["a"])
    assert clerk.values("/topics/inbox/records") == []
    denied = ["GET /topics/outbox/records", "GET /topics/outbox/tail", "POST /topics/inbox/record", "GET /topics/salaries"]
    for request in [*denied, "GET /topics/missing", "DELETE /topics/inbox", "GET /users", "GET /cluster/status"]:
        assert "user clerk has no right" in clerk.refusal(403, *request.split())
    for entry in ["administrative request.*admin.*create topic inbox", "access denied.*clerk.*delete topic inbox"]:
        wait_for("the audit log has the entry", lambda: re.search(entry, secure.log()))


def test_a_tail_ends_when_its_user_is_deleted(secure, admin):
    admin.post("/topics", name="news")
    tail = user(secure, admin, "leaver", news="READ").tail("/topics/news/tail")
    tail.next_data()
    admin.call("DELETE", "/users/leaver")
    admin.write("/topics/news", ["secret"])
    assert "log in again" in tail.next_data()["error"]["message"]


def test_a_receipt_is_of_no_use_to_another_user(secure, admin):
    admin.post("/queues", name="jobs")
    admin.call("POST", "/queues/jobs/message", data="a")
    ack = f"/queues/jobs/held/{admin.post('/queues/jobs/take?wait_ms=60000')['message']['receipt']}/ack"
    user(secure, admin, "other", jobs="READ").refusal(404, "POST", ack)
    admin.post(ack)


def test_a_writer_above_the_quota_is_told_to_wait(secure, admin):
    admin.post("/topics", name="bulk")
    loader = user(secure, admin, "loader", bulk="WRITE")
    admin.post("/quotas", user="loader", produce_bytes_per_second=10_000)
    loader.write("/topics/bulk", ["x" * 500_000])
    refused = loader.send("POST", "/topics/bulk/record", data="a")
    assert (refused.status_code, refused.headers["retry-after"]) == (429, "1")


@pytest.mark.parametrize("headers", [
    {"Sec-Fetch-Site": "cross-site"},
    {"Sec-Fetch-Site": "same-site"},
    {"Origin": "http://127.0.0.1:1"},
    {"Origin": "null"},
    {"Host": "127.0.0.1.example", "Origin": "http://127.0.0.1.example"},
])
def test_a_foreign_page_can_use_no_route(api, headers):
    for method, path in all_routes(api):
        api.refusal(403, method, path, headers=headers)


def test_a_page_of_the_same_origin_is_served_but_no_response_can_be_embedded(api):
    for headers in [{"Sec-Fetch-Site": "none"}, {"Host": "localhost:1", "Origin": "http://localhost:1"}, {"Host": "[::1]:1"}]:
        response = api.send("GET", "/topics", headers=headers)
        assert response.ok and "access-control-allow-origin" not in response.headers
        assert response.headers["cross-origin-resource-policy"] == "same-origin"


def test_only_browsers_need_a_known_name_for_the_metrics(node):
    url, headers = f"http://{node.address('http')}/metrics", {"Host": "other.example"}
    assert requests.get(url, headers=headers).ok
    assert requests.get(url, headers={**headers, "Accept-Language": "en"}).status_code == 403
    assert requests.get(url.replace("metrics", "healthz"), headers={**headers, "Accept-Language": "en"}).ok


def test_the_api_is_off_until_a_setting_switches_it_on(tmp_path):
    with Cluster(tmp_path) as node:
        assert "http.api" in Api(node).refusal(404, "GET", "/topics")
        assert "http.api" in Registry(Api(node)).call("GET", "/subjects", 404)["message"]
        node.stop()
        node.settings[1] |= {"http.api": "true", "http.hosts": "broker"}
        node.start()
        Api(node, headers={"Host": "Broker:80"}).get("/topics")
        assert "add other to its setting http.hosts" in Api(node, headers={"Host": "other"}).refusal(403, "GET", "/topics")
