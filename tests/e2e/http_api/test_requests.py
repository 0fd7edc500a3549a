"""Administration, the errors for wrong requests, and the OpenAPI document."""

import os

import openapi_spec_validator
import pytest
import schemathesis
from harness import DevCluster
from hypothesis import HealthCheck, given, settings

from http_api.api import Api


def test_names_in_a_path_can_have_any_character_and_large_numbers_stay_exact(api, topic):
    api.call("PUT", "/policies/p", json={"queues": "none", "max_bytes": 2**53 + 1})
    assert [(policy["name"], policy["max_bytes"]) for policy in api.get("/policies")["policies"]] == [("p", str(2**53 + 1))]
    api.write(topic, "abc", partition=0)
    api.post("/groups/a%2Fb+%C3%A4/offsets", offsets=[{"topic": topic.split("/")[2], "offset": 1}])
    group = api.get("/groups/a%2Fb+%C3%A4", include_lag=True)
    assert (group["group"], group["partitions"][0]["lag"]) == ("a/b+ä", "2")


def test_lists_are_filtered_by_any_part_of_a_name(api):
    for name in ["eu.Invoices.v1", "eu.mails.v1"]:
        api.post("/topics", name=name, partitions=1)
        api.post("/queues", name=f"{name}.jobs")
        api.wait_for_success("POST", f"/groups/{name}/offsets", json={"offsets": [{"topic": name}]})
    for kind, part, field, name in [("topics", "iNVOICES.v1.j", "name", "eu.Invoices.v1.jobs"), ("queues", "invo", "name", "eu.Invoices.v1.jobs"), ("groups", "invo", "group", "eu.Invoices.v1")]:
        assert [listed[field] for listed in api.get(f"/{kind}", name_contains=part)[kind]] == [name]


def test_each_call_of_the_registry_has_a_route(api):
    subject, definition = "/subjects/a%2Fb", {"text": '"int"'}
    version = api.wait_for_success("POST", f"{subject}/versions", json={"definition": definition})["version"]
    assert api.post(f"{subject}/find", definition=definition)["version"] == api.get(f"{subject}/versions/0")["version"] == version
    assert api.get("/schemas/lookup", guid=version["guid"])["id"] == version["id"]
    assert api.post(f"{subject}/check", definition={"text": '"string"'})["incompatibilities"]
    api.call("PATCH", "/schemas/settings", json={"subject": "copy", "set": {"mode": "IMPORT"}})
    assert api.get("/schemas/settings", subject="copy")["own"] == {"mode": "IMPORT"}
    assert api.post("/schemas/import", versions=[version | {"subject": "copy"}])["changed_count"] == 1
    assert api.call("DELETE", subject) == {"versions": [1]}
    assert [listed["subject"] for listed in api.get("/schemas")["versions"]] == ["copy"]
    assert [listed["name"] for listed in api.get("/subjects", deleted="DELETED_SCHEMAS_ONLY")["subjects"]] == ["a/b"]
    assert "DELETED_SCHEMAS_INCLUDED" in api.refusal(400, "GET", "/subjects?deleted=true")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_json_that_windows_has_saved_is_understood(api, encoding):
    api.call("POST", "/topics", data=f'{{\r\n"name": "{encoding}", "partitions": 2}}\r\n'.encode(encoding))
    assert len(api.get(f"/topics/{encoding}")["partitions"]) == 2


def test_an_error_names_its_cause_and_changes_nothing(api, topic):
    for status, method, path, body, cause in [
        (404, "GET", "/topic", "", "openapi.json"),
        (404, "GET", "/topics/missing", "", "missing"),
        (404, "POST", "/queues/missing/take?wait_ms=1", "", "missing"),
        (405, "GET", "/queues/q/purge", "", "only POST"),
        (409, "POST", "/topics", f'{{"name": "{topic.split("/")[2]}"}}', "exists"),
        (400, "POST", "/topics", "name=x", "not JSON"),
        (400, "POST", "/topics", '{"name": "x"} {"name": "y"}', "not JSON"),
        (400, "POST", "/topics", '{"name": "x", "partition": 2}', "'partition'"),
        (400, "PUT", "/users/ada?password=secret", "", "no query parameter 'password'"),
        (400, "DELETE", topic, '{"topic_id": "other"}', "takes no body"),
        (400, "POST", f"{topic}/records", '{"topic": "other"}', "differs from the path"),
        (400, "POST", f"{topic}/records", '{"records": [{}, {"value": {}}]}', "records[1].value"),
        (400, "POST", f"{topic}/records", '{"records": [{}, {"key": "", "key_base64": ""}]}', "not both"),
        (400, "POST", f"{topic}/records", '{"records": [{}], "records": [{}]}', "'records' is given twice"),
        (400, "POST", f"{topic}/records", '{"records": [' + '{"value": "long enough"},' * 1000 + '{}], "records": []}', "twice"),
        (400, "POST", "/topics", '{"name": "x", "replicationFactor": 1, "replication_factor": 1}', "'replication_factor' is given twice"),
        (400, "POST", "/topics", '{"name": "x", "configs": {"retention.ms": "1", "retention.ms": "-1"}}', "twice"),
        (400, "POST", f"{topic}/records", '"{\\"records\\": []}"', "encoded twice"),
        (400, "POST", f"{topic}/records", '{"records": "' + "ä" * 100_000 + '"}', "bytes left out"),
        (404, "POST", f"{topic}/records", '{"records": [{}, {"partition": 3}]}', "only 0 to 2"),
        (413, "POST", f"{topic}/records", '{"records": [' + "{}," * 300_000 + "{}]}", "several requests"),
        (400, "GET", f"{topic}/records?limit=many", "", "whole number"),
        (400, "GET", f"{topic}/records?limit=1&limit=2", "", "twice"),
        (400, "GET", f"{topic}/records?limit=10001", "", "at most 10000"),
        (400, "GET", f"{topic}/records?offset=1", "", "has partitions, from"),
        (400, "GET", f"{topic}/records?from=yesterday", "", "2026-05-01T12:00:00Z"),
        (400, "GET", "/time?text=12", "", "is no time"),
        (400, "GET", f"{topic}/records?newest_first=true&wait_ms=1", "", "leave out 'wait_ms'"),
        (400, "GET", f"{topic}/records?cursor=AAAA", "", "damaged"),
        (400, "GET", f"{topic}/tail?regex=(", "", "unclosed group"),
    ]:
        message = api.refusal(status, method, path, data=body.encode())
        assert cause in message and len(message) < 2000, path
    assert "several requests" in api.refusal(413, "POST", f"{topic}/record", headers={"Content-Length": str(2**40)})
    assert api.values(f"{topic}/records") == []


@pytest.mark.full
def test_generated_requests_get_the_responses_that_the_openapi_document_describes(tmp_path):
    with DevCluster(tmp_path) as node:
        api = Api(node)
        openapi_spec_validator.validate(api.get("/openapi.json"))
        for operation in schemathesis.openapi.from_url(f"{api.url}/openapi.json").get_all_operations():
            # That response never ends.
            if not operation.ok().path.endswith("/tail"):
                try_operation(api, operation.ok())


def try_operation(api, operation):
    # Generated names would find nothing. An earlier operation may have deleted these.
    existing = {"topic": "t", "queue": "q", "group": "g", "node_id": "1", "partition": 0, "subject": "s", "version": 0}
    api.send("POST", "/topics", json={"name": "t"})
    api.send("POST", "/topics/t/record", data="a")
    api.send("POST", "/groups/g/offsets", json={"offsets": [{"topic": "t"}]})
    api.send("POST", "/queues", json={"name": "q"})
    api.send("POST", "/subjects/s/versions", json={"definition": {"text": '"int"'}})
    schemathesis.checks.load_all_checks()
    names = ["not_a_server_error", "content_type_conformance", "response_schema_conformance"]
    checks = schemathesis.checks.CHECKS.get_by_names(names)
    examples = int(os.environ.get("HIGHWATER_EXAMPLES", "10"))

    @settings(max_examples=examples, deadline=None, database=None, derandomize=False, suppress_health_check=list(HealthCheck))
    @given(operation.as_strategy() | operation.as_strategy(generation_mode=schemathesis.GenerationMode.NEGATIVE))
    def try_case(case):
        # These fields would make the node wait, or start thousands of partitions.
        for fields in [case.query, case.body]:
            for name in ["wait_ms", "min_metadata_version", "partitions", "total_partitions"]:
                if isinstance(fields, dict) and str(fields.get(name)).isdigit():
                    fields[name] = 1
        case.call_and_validate(checks=checks)
        case.path_parameters = {name: existing.get(name, value) for name, value in case.path_parameters.items()}
        case.call_and_validate(checks=checks)

    try_case()
    api.call("PUT", "/nodes/1/mode", json={"mode": "NODE_MODE_ACTIVE"})
