"""Scripts that use the HTTP API of a released version keep working. With RELEASE=1, records the API of this build."""

import os

from harness import ROOT

RELEASED = ROOT / "tests/released/http.txt"
# Ends the facts about what a request must contain. Such a fact may go away, but a released request never gets a new one.
DEMAND = " must be given"


def type_of(schema):
    if "$ref" in schema:
        return schema["$ref"].rsplit("/", 1)[1]
    if "items" in schema:
        return f"array of {type_of(schema['items'])}"
    if isinstance(schema.get("additionalProperties"), dict):
        return f"map of {type_of(schema['additionalProperties'])}"
    kind = schema.get("type", "any")
    bounds = [f"{key}={schema[key]}" for key in ("format", "pattern", "minimum", "maximum") if key in schema]
    return " ".join([kind if isinstance(kind, str) else " or ".join(kind), *bounds])


def schema_facts(name, schema, required):
    yield f"{name}: {type_of(schema)}"
    yield from (f"{name} can be {value}" for value in schema.get("items", schema).get("enum", []))
    yield from (f"{name} .{field}{required}" for field in schema.get("required", []))
    for field, inner in schema.get("properties", {}).items():
        yield from schema_facts(f"{name} .{field}", inner, required)


def content_facts(name, message, required=" is always there"):
    if "$ref" in message:
        yield f"{name}: {type_of(message)}"
    for media_type, content in message.get("content", {}).items():
        yield from schema_facts(f"{name} {media_type}", content.get("schema", {}), required)


def route_facts(route, operation):
    yield f"{route}: {operation['operationId']}"
    for parameter in operation["parameters"]:
        name = f"{route} {parameter['in']} {parameter['name']}"
        yield from schema_facts(name, parameter["schema"], DEMAND)
        if parameter["required"]:
            yield name + DEMAND
    body = operation.get("requestBody", {})
    yield from content_facts(f"{route} request", body, DEMAND)
    if body.get("required"):
        yield f"{route} request{DEMAND}"
    for status, response in operation["responses"].items():
        yield from content_facts(f"{route} response {status}", response)


def facts(document):
    """Each fact starts with two words that name its subject, such as `GET /v1/topics` or `schema Record`."""
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield from route_facts(f"{method.upper()} {path}", operation)
    components = document["components"]
    for name, schema in components["schemas"].items():
        yield from schema_facts(f"schema {name}", schema, DEMAND)
    for name, response in components["responses"].items():
        yield from content_facts(f"response {name}", response)
    for name, login in components["securitySchemes"].items():
        yield f"login {name}: {login.get('scheme', login['type'])}"


def subject(fact):
    return " ".join(fact.split()[:2]).removesuffix(":")


def test_released_routes_parameters_and_fields_keep_their_names_and_types(api):
    released, now = set(RELEASED.read_text().splitlines()), set(facts(api.get("/openapi.json")))
    subjects = set(map(subject, released))
    lost = sorted(fact for fact in released - now if not fact.endswith(DEMAND))
    demanded = sorted(fact for fact in now - released if fact.endswith(DEMAND) and subject(fact) in subjects)
    assert not lost, "released, and no longer true:\n" + "\n".join(lost)
    assert not demanded, "released clients do not know that:\n" + "\n".join(demanded)
    if "RELEASE" in os.environ:
        RELEASED.write_text("".join(f"{fact}\n" for fact in sorted(now)))
