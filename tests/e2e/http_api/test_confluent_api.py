"""The paths, shapes and error codes of Confluent's schema registry."""

import base64
import json
import re

import pytest
from harness import wait_for

from http_api.api import Api, user
from http_api.registry import Registry, avro_record

MEDIA_TYPE = "application/vnd.schemaregistry.v1+json"
TEXT = {"schema": '"string"'}


@pytest.fixture
def registry(api):
    registry = Registry(api)
    registry.register("first", '"int"')
    return registry


def test_a_schema_is_found_under_each_of_its_names(registry):
    text, subject = avro_record("Found", a="int"), "a%2Fb+%C3%A4.proto"
    number = registry.register(subject, text, id=-1, version=0, references=None, metadata=None, newField={"a": 1})
    assert registry.register(":.:same", json.dumps(json.loads(text), indent=2), schemaType="AVRO") == number
    found = registry.post(f"/subjects/{subject}?normalize=False&new=1", schema=text)
    assert found == {"subject": "a/b+ä.proto", "version": 1, "id": number, "guid": found["guid"], "schema": found["schema"]}
    for prefix, version in [("", "1"), ("/", "latest/"), ("/contexts/:.:", "-1")]:
        assert registry.get(f"{prefix}/subjects/{subject}/versions/{version}") == found
    for path in [f"/schemas/ids/{number}?subject=", f"/schemas/guids/{found['guid']}"]:
        assert registry.get(path)["schema"] == found["schema"]
    for path, answer in {
        f"/schemas/ids/{number}/schema": json.loads(text),
        "/subjects/same/versions/1/schema": json.loads(text),
        f"/schemas/ids/{number}/subjects": ["a/b+ä.proto", "same"],
        f"/schemas/ids/{number}/versions?offset=1&limit=-1": [{"subject": "same", "version": 1}],
        f"/schemas/guids/{found['guid']}/ids": [{"context": ".", "id": number}],
        "/schemas?subjectPrefix=:*:a/b&latestOnly=true": [found],
        "/schemas/types": ["AVRO", "PROTOBUF", "JSON"],
        "/contexts": ["."],
    }.items():
        assert registry.get(path) == answer, path
    for accepted, sent in [("*/*", MEDIA_TYPE), ("application/json", "application/json")]:
        assert registry.send("GET", "/subjects", headers={"Accept": accepted}).headers["content-type"] == sent


def test_protobuf_has_one_id_as_text_and_as_a_descriptor(registry):
    number = registry.register("proto", 'syntax = "proto3"; message Stock { map<string, int32> items = 1; }', schemaType="PROTOBUF")
    found = registry.get(f"/schemas/ids/{number}", format="serialized")
    assert b"ItemsEntry" in base64.b64decode(found["schema"], validate=True)
    assert registry.register("proto", found["schema"], schemaType=found["schemaType"]) == number


def test_metadata_and_rules_make_a_new_version_and_are_returned(registry):
    rules = {"domainRules": [{"name": "short", "kind": "CONDITION", "type": "CEL", "mode": "WRITE", "expr": "true"}]}
    first = registry.register("contract", '"string"', metadata={"properties": {"major": "1"}}, ruleSet=rules)
    second = registry.post("/subjects/contract/versions", metadata={"properties": {"major": "2"}})
    assert (second["version"], second["schema"], second["ruleSet"]) == (2, '"string"', rules)
    assert registry.get("/subjects/contract/metadata", key="major", value="1")["id"] == first != second["id"]


def test_each_wrong_request_has_confluents_code(registry):
    for code, request, body in [
        (404, "GET /associations/resources/-/orders", None),
        (404, "GET /contexts/.other/subjects", None),
        (405, "DELETE /subjects/first/versions/", None),
        (400, "GET /subjects?limit=many", None),
        (400, "POST /subjects/wrong/versions", {"schema": {"type": "string"}}),
        (409, "POST /subjects/first/versions", TEXT),
        (40401, "GET /subjects/wrong/versions", None),
        (40401, "POST /subjects/wrong", TEXT),
        (40402, "GET /subjects/first/versions/2", None),
        (40403, "POST /subjects/first", TEXT),
        (40403, "GET /schemas/ids/99999999999", None),
        (40403, "GET /schemas/ids/7777/versions", None),
        (40403, "GET /schemas/guids/00000000-0000-0000-0000-000000000000", None),
        (42201, "POST /subjects/wrong/versions", {}),
        (42201, "POST /subjects/wrong/versions", {"schema": "{"}),
        (42201, "POST /subjects/wrong/versions", TEXT | {"schemaType": "XML"}),
        (42201, "POST /subjects/wrong/versions", TEXT | {"references": [{"name": "a", "subject": "none", "version": 1}]}),
        (42202, "DELETE /subjects/first/versions/0", None),
        (42203, "PUT /config", {"compatibility": "SIDEWAYS"}),
        (42204, "PUT /mode", {"mode": "WRITEONLY"}),
        (42205, "PUT /config/first", {"compatibility": "NONE", "alias": "other"}),
        (42205, "PUT /config/first", {"defaultMetadata": {"properties": {"owner": "ada"}}}),
        (40408, "GET /config/first", None),
        (40409, "GET /mode/first", None),
        (42208, "POST /subjects/:.other:wrong/versions", TEXT),
        (42208, "POST /subjects/a%00b/versions", TEXT),
        (42208, "GET /subjects/:.:/versions", None),
        (42208, "GET /schemas/ids/1?subject=:.other:first", None),
    ]:
        assert registry.error_code(*request.split(), json=body) == code, (request, body)


def test_huge_and_deep_bodies_are_refused(registry):
    path, deep = "/subjects/huge/versions", "[" * 100_000 + "]" * 100_000
    for body in [
        json.dumps({"schema": deep}),
        json.dumps({"schema": deep, "schemaType": "JSON"}),
        json.dumps({"schema": "message A {" * 50_000 + "}" * 50_000, "schemaType": "PROTOBUF"}),
        json.dumps({"schema": json.dumps({"type": "string", "doc": "x" * 1_100_000})}),
        json.dumps(TEXT | {"references": [{"name": f"r{number}", "subject": "first", "version": 1} for number in range(5000)]}),
        '{"schema": "\\"int\\"", "metadata": {"tags": ' + deep + "}}",
    ]:
        assert registry.error_code("POST", path, data=body) == 42201, body[:60]
    assert registry.error_code("POST", path, data=deep) == 400
    assert registry.error_code("POST", path, headers={"Content-Length": str(2**40)}) == 413
    assert registry.call("POST", path, data='{"schema": "\\"int\\"", "unknown": ' + deep + "}")["version"] == 1


def test_a_deletion_has_two_steps_and_its_id_never_returns(registry):
    texts = [avro_record("Gone", a=("int", default)) for default in range(2)]
    ids = [registry.register("gone", text) for text in texts]
    for path, number, answer, too_early, again in [
        ("/subjects/gone/versions/1", ids[0], 1, 40407, 40406),
        ("/subjects/gone", ids[1], [2], 40405, 40404),
    ]:
        assert registry.error_code("DELETE", f"{path}?permanent=true") == too_early
        assert registry.call("DELETE", path) == answer
        assert registry.error_code("DELETE", path) == again
        [version] = registry.get("/subjects/gone/versions", deletedOnly=True)
        assert registry.get(f"/subjects/gone/versions/{version}", deleted=True)["deleted"]
        assert "gone" in registry.get("/subjects", deleted=True) and registry.get(f"/schemas/ids/{number}")
        assert registry.call("DELETE", f"{path}?permanent=true") == answer
        assert registry.error_code("GET", f"/schemas/ids/{number}") == 40403
    assert "gone" not in registry.get("/subjects", deleted=True)
    assert registry.register("gone", avro_record("Other")) > max(ids)


def test_a_referenced_version_stays_until_its_referrer_is_deleted(registry):
    registry.register("address", avro_record("Address", city="string"))
    reference = {"name": "Address", "subject": "address", "version": 1}
    number = registry.register("person", avro_record("Person", home="Address"), references=[reference | {"version": -1}])
    assert registry.get(f"/schemas/ids/{number}")["references"] == [reference]
    assert registry.get("/subjects/address/versions/1/referencedby") == [number]
    assert registry.error_code("DELETE", "/subjects/address") == 42206
    assert [registry.call("DELETE", f"/subjects/{subject}") for subject in ["person", "address"]] == [[1], [1]]


@pytest.mark.parametrize("level, allowed", {
    "NONE": {"wider", "narrower", "returned"},
    "BACKWARD": {"wider", "returned"},
    "BACKWARD_TRANSITIVE": {"wider"},
    "FORWARD": {"narrower", "returned"},
    "FORWARD_TRANSITIVE": {"narrower"},
    "FULL": {"returned"},
    "FULL_TRANSITIVE": set(),
}.items())
def test_each_level_allows_its_own_changes(registry, level, allowed):
    changes = {"wider": {"amount": "double"}, "narrower": {"amount": "int"}, "returned": {"amount": "long", "note": ("int", 0)}}
    for change, fields in changes.items():
        subject, text = f"{level}-{change}", avro_record("Order", **fields)
        assert registry.put(f"/config/{subject}", compatibility=level) == {"compatibility": level}
        assert registry.post(f"/compatibility/subjects/{subject}/versions/latest", schema=text) == {"is_compatible": True}
        registry.register(subject, avro_record("Order", amount="long", note=("string", "")))
        registry.register(subject, avro_record("Order", amount="long"))
        checked = registry.post(f"/compatibility/subjects/{subject}/versions?verbose=true", schema=text)
        assert checked["is_compatible"] == (change in allowed) != (list(fields)[-1] in str(checked["messages"]))
        registry.call("POST", f"/subjects/{subject}/versions", 200 if change in allowed else 409, json={"schema": text})


def test_a_subject_inherits_the_settings_that_it_lacks(registry):
    answer = registry.put("/config", compatibility="full", alias="", defaultRuleSet={}, validateFields=False, unknown=1)
    assert answer == {"compatibility": "FULL", "validateFields": False}
    assert registry.get("/config/heir", defaultToGlobal=True) == {"compatibilityLevel": "FULL"}
    assert registry.put("/config/heir", normalize=True) == {"normalize": True}
    assert registry.call("DELETE", "/config") == {"compatibilityLevel": "FULL"}
    assert registry.get("/config/heir") == registry.call("DELETE", "/config/heir") == {"compatibilityLevel": "BACKWARD", "normalize": True}
    assert registry.error_code("GET", "/config/heir") == 40408


def test_the_mode_decides_whether_a_subject_takes_schemas_and_ids(registry):
    path, moved = "/subjects/moved/versions", {"schema": avro_record("Moved"), "id": 5000, "version": 7}
    newer = {"schema": avro_record("Moved", a=("int", 0))}
    assert registry.error_code("POST", path, json=moved) == 42205
    assert registry.put("/mode/moved", mode="IMPORT") == registry.get("/mode/moved") == {"mode": "IMPORT"}
    assert registry.post(path, **moved) == {"id": 5000}
    assert registry.error_code("POST", path, json=moved | newer | {"version": 8}) == 42205
    for mode in ["IMPORT", "READONLY"]:
        registry.put("/mode/moved?force=true", mode=mode)
        assert registry.register("moved", moved["schema"]) == 5000
        assert registry.error_code("POST", path, json=newer) == 42205
    assert registry.error_code("DELETE", "/subjects/moved") == 42205
    assert registry.error_code("PUT", "/mode", json={"mode": "IMPORT"}) == 42205
    assert registry.call("DELETE", "/mode/moved") == {"mode": "READONLY"}
    assert registry.post(path, **newer)["version"] == 8


def test_a_list_of_several_pages_is_one_array(registry):
    ids = [registry.register(f"long-{number}", json.dumps({"type": "int", "doc": str(number) * 800_000})) for number in range(5)]
    for offset, limit in [(0, 9), (1, 2), (2, 9), (4, 1), (5, 1)]:
        listed = registry.get("/schemas", subjectPrefix="long-", offset=offset, limit=limit)
        assert [version["id"] for version in listed] == ids[offset:][:limit]


def test_only_browsers_need_a_known_name_and_foreign_pages_are_refused(registry):
    for headers in [{}, {"Accept-Language": "*", "Sec-Fetch-Mode": "cors"}]:
        registry.call("GET", "/subjects", headers={"Host": "registry:8081", **headers})
    for headers in [{"Host": "registry:8081", "Accept-Language": "*"}, {"Sec-Fetch-Site": "cross-site"}, {"Origin": "null"}]:
        assert registry.error_code("POST", "/subjects/foreign/versions", json=TEXT, headers=headers) == 40301


def test_rights_to_a_topic_cover_its_subjects_and_others_need_a_rule(secure, admin):
    ids = {name: Registry(admin).register(f"{name}-value", avro_record(name)) for name in ["inbox", "salaries"]}
    assert Registry(Api(secure)).error_code("GET", "/schemas/types") == 401
    clerk = Registry(user(secure, admin, "clerk", inbox="READ", outbox="WRITE"))
    clerk.register("outbox-key", '"string"')
    assert clerk.get("/subjects") == [version["subject"] for version in clerk.get("/schemas")] == ["inbox-value", "outbox-key"]
    clerk.get(f"/schemas/ids/{ids['inbox']}")
    for request in [
        f"GET /schemas/ids/{ids['salaries']}", "GET /subjects/salaries-value/versions/1", "POST /subjects/inbox-key/versions",
        "POST /subjects/shared/versions", "DELETE /subjects/inbox-value", "PUT /config", "PUT /mode/inbox-value",
    ]:
        assert clerk.error_code(*request.split(), json=TEXT | {"compatibility": "NONE", "mode": "READONLY"}) == 40301, request
    rule = {"user": "clerk", "resource": "RESOURCE_KIND_SUBJECT", "name": "shared", "operation": "ACCESS_OPERATION_WRITE"}
    admin.call("PATCH", "/access-rules", json={"add": [rule]})
    clerk.register("shared", '"string"')
    wait_for("the audit log has the entry", lambda: re.search("access denied.*clerk.*salaries", secure.log()))


def test_a_schema_is_found_as_java_prints_it(registry):
    field = '{"type":"record","name":"Order","fields":[{"name":"a",%s}]}'
    for number, (kind, frame, written, printed) in enumerate([
        ("PROTOBUF", 'syntax = "proto3"; message M { %s }', "oneof o { bool a = 1; } bool b = 2;", "bool b = 2; oneof o { bool a = 1; }"),
        ("AVRO", field, '"type":"double","default":0.00 /* none */', '"type":"double","default":0.0'),
        ("JSON", '{"type":"number","minimum":%s}', '7,"minimum":1e-05', "0.00001"),
    ]):
        registered = registry.register(f"printed-{number}", frame % written, schemaType=kind)
        for path in ["", "/versions"]:
            assert registry.post(f"/subjects/printed-{number}{path}", schema=frame % printed, schemaType=kind)["id"] == registered


def test_references_are_written_out_on_request_and_are_found_like_that(registry):
    registry.register("money", avro_record("Money", cents="long"))
    references = [{"name": "Money", "subject": "money", "version": 1}]
    number = registry.register("bill", avro_record("Bill", net="Money", tax="Money"), references=references)
    whole = avro_record("Bill", net=json.loads(avro_record("Money", cents="long")), tax="Money")
    for path in [f"/schemas/ids/{number}/schema", "/subjects/bill/versions/1/schema"]:
        assert registry.get(path, format="resolved") == json.loads(whole)
    assert registry.post("/subjects/bill", schema=whole)["id"] == number


def test_the_further_fields_and_parameters_that_clients_act_on(registry):
    registry.register("city", avro_record("City"))
    references = [{"name": "City", "subject": "city", "version": 1}]
    ids = [registry.register("trip", avro_record("Trip", to="City", km=("int", km)), references=references) for km in range(2)]
    found = registry.get(f"/schemas/ids/{ids[0]}", subject="trip", fetchMaxId=True)
    assert (found["subject"], found["version"], found["maxId"]) == ("trip", 1, ids[1])
    assert not {"subject", "version", "maxId"} & set(registry.get(f"/schemas/ids/{ids[0]}", subject="city"))
    registry.call("DELETE", "/subjects/trip/versions/1")
    assert registry.get("/subjects/trip/versions", deletedAsNegative=True) == [-1, 2]
    assert [registry.get("/subjects/city/versions/1/referencedby", deleted=deleted) for deleted in [False, True]] == [ids[1:], ids]
    registry.put("/mode/trip", mode="READONLY")
    assert registry.put("/mode/trip", mode=None) == {"mode": None} and registry.error_code("GET", "/mode/trip") == 40409
    assert registry.error_code("PUT", "/mode/trip", json={}) == 400
    assert registry.get("/v1/metadata/id")["scope"]["clusters"]["kafka-cluster"] and registry.get("/v1/metadata/version")["version"]

    rules = [{"name": "hide", "type": "ENCRYPT", "mode": "WRITEREAD"}]
    assert registry.error_code("POST", "/subjects/secret/versions", json=TEXT | {"ruleSet": {"migrationRules": rules}}) == 42210
    registry.register("secret", '"string"', ruleSet={"domainRules": rules})
    assert [version["subject"] for version in registry.get("/schemas", ruleType="ENCRYPT")] == ["secret"]
