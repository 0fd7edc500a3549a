"""A company's identities: subjects of certificates, groups in tokens, ranges of addresses and administrators."""

import json
import subprocess
import time

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from harness import DevCluster, wait_for

from http_api.api import Api

KEY = rsa.generate_private_key(65537, 2048)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("identities")
    keys = folder / "keys.json"
    keys.write_text(json.dumps({"keys": [jwt.algorithms.RSAAlgorithm.to_jwk(KEY.public_key(), as_dict=True)]}))
    with DevCluster(folder, 3, "--secure") as running:
        running.stop()
        for node in running.nodes:
            with (folder / f"secrets/node-{node}.toml").open("a") as settings:
                settings.write(f'\n[oidc]\nissuer = "https://127.0.0.1"\naudience = "highwater"\nkeys = "{keys}"\n')
        running.start()
        running.wait_until_healthy()
        yield running


def certificate(nodes, subject):
    secrets, file = nodes.folder / "secrets", nodes.folder / f"{subject.replace('/', '_')}.pem"
    subprocess.run([
        "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", subject, "-keyout", f"{file}.key",
        "-out", file, "-CA", secrets / "ca.pem", "-CAkey", secrets / "ca.key", "-addext", "basicConstraints=CA:FALSE",
    ], check=True, capture_output=True)
    return {"cert": (str(file), f"{file}.key")}


def token(user, **more):
    claims = {"iss": "https://127.0.0.1", "aud": "highwater", "sub": user, "exp": int(time.time()) + 3600}
    return {"headers": {"Authorization": f"Bearer {jwt.encode(claims | more, KEY, 'RS256')}"}}


def api(nodes, login, node=1):
    return Api(nodes, node, "https", verify=str(nodes.folder / "secrets/ca.pem"), **login)


def expect(nodes, topic, status, *logins):
    """Writes through each node, so that two of them forward the call."""
    def answers():
        send = (api(nodes, login, node).send for login in logins for node in nodes.nodes)
        return {each("POST", f"/topics/{topic}/records", json={"records": [{"value": "x"}]}).status_code for each in send}

    wait_for(f"all nodes answer {status}", lambda: answers() == {status}, 20)


def test_rules_for_subjects_groups_and_ranges_apply_on_every_node(nodes):
    nodes.create_topic("payroll", 1)
    billing, namesake = (certificate(nodes, f"/O={company}/CN=billing") for company in ["Shop", "Other"])
    developer, intern = token("ada", groups=["all", "devs"]), token("bob", groups=["devs", "interns"])
    nodes.run("acl add User:CN=billing,O=Shop write --topic payroll")
    nodes.run("acl add Group:devs write --topic payroll --host 127.0.0.0/8")
    nodes.run("acl add Group:remote write --topic payroll --host 10.0.0.0/8")
    nodes.run("acl add Group:interns write --topic payroll --deny")
    expect(nodes, "payroll", 200, billing, developer)
    expect(nodes, "payroll", 403, namesake, certificate(nodes, "/O=Other/CN=CN=billing,O=Shop"), intern, token("Group:devs"), token("eve", groups="remote"))
    expect(nodes, "payroll", 200, token("ada", groups="all, devs"))
    expect(nodes, "payroll", 403, token("bob", groups="devs,interns"))
    for unknown in [{"_claim_names": {"groups": "src1"}}, {"groups": ["devs", {"name": "interns"}]}, {"groups": {"interns": {}}}]:
        assert "left the user's groups out" in api(nodes, token("many", **unknown)).refusal(401, "GET", "/topics")
    for login, names in [(namesake, "user CN=billing,O=Other has no right"), (intern, "the groups devs, interns")]:
        assert names in api(nodes, login).refusal(403, "GET", "/cluster/status")
    nodes.run("acl add billing write --topic payroll")
    expect(nodes, "payroll", 200, certificate(nodes, "/CN=billing"))
    expect(nodes, "payroll", 403, namesake)
    nodes.run("acl add billing write --topic payroll --deny")
    expect(nodes, "payroll", 403, billing)

    nodes.run("cluster set oidc.groups.claim=resource_access.my.app.roles")
    expect(nodes, "payroll", 200, token("ada", resource_access={"my.app": {"roles": ["devs"]}}))
    nodes.run("cluster set oidc.groups.claim=groups")


def test_only_listed_administrators_have_full_access_under_any_mapping(nodes):
    nodes.create_topic("vault", 1)
    wiki, bob = certificate(nodes, "/O=Shop/OU=Wiki/CN=admin"), certificate(nodes, "/DC=shop/CN=Users/CN=bob")
    nodes.run("acl add Users write --topic vault")
    expect(nodes, "vault", 403, wiki, bob)
    nodes.run("cluster set ssl.principal.mapping.rules=LEGACY")
    expect(nodes, "vault", 200, certificate(nodes, "/CN=Users/CN=bob"), certificate(nodes, "/CN=Users/CN=eve"))
    expect(nodes, "vault", 403, wiki, bob)
    assert "CN=bob,CN=Users; CN=eve,CN=Users" in nodes.run("cluster status")
    nodes.run("cluster set", "ssl.principal.mapping.rules=RULE:^CN=(.*?),.*$/$1/L", "super.users=User:bob;Group:ops")
    expect(nodes, "vault", 200, bob, token("grace", groups=["ops"]))
    expect(nodes, "vault", 403, wiki)
    nodes.run("cluster revoke-certificates User:CN=bob,CN=Users,DC=shop")
    expect(nodes, "vault", 401, bob, certificate(nodes, "/O=Shop"))

    nodes.run("acl add tuner alter-configs --cluster")
    tuner = api(nodes, token("tuner"))
    tuner.wait_for_success("PATCH", "/cluster/settings", json={"set": {"retention.ms": "1000000"}})
    tuner.refusal(403, "PATCH", "/cluster/settings", json={"set": {"super.users": "User:tuner"}})
    for setting in ["super.users=bob", "ssl.principal.mapping.rules=RULE:(/x/"]:
        assert setting.split("=")[0] in nodes.attempt("cluster set", setting).stderr


def test_names_that_would_fit_nobody_get_a_warning_or_are_refused(nodes):
    for user in ["User:emailAddress=bob@shop,CN=bob", "group:interns"]:
        assert "warning" in nodes.attempt("acl add", user, "write", "--topic=misspelled", "--deny").stderr
    for command, argument, reason in [
        ("acl add --topic=misspelled --deny Group:*", "write", "would match nobody"),
        ("cluster revoke-certificates", "CN=bob, O=Shop", "fits no certificate"),
        ("cluster set", "super.users=User:ada,User:bob", "names no single user"),
        ("cluster set", "oidc.groups.claim=$.groups", "no JSONPath"),
    ]:
        refused = nodes.attempt(command, argument)
        assert refused.returncode != 0 and reason in refused.stderr
