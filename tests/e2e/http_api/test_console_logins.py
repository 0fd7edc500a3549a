"""Who gets into the console, and what they see there."""

import json
import re
import time

import jwt
import requests
from cryptography.hazmat.primitives.asymmetric import rsa
from harness import DevCluster, wait_for
from playwright.sync_api import expect

from http_api.api import PASSWORD, Api, user


def link_of(nodes):
    return nodes.run("console").strip()


def test_a_user_with_few_rights_sees_only_their_part_until_the_password_changes(console_of, secure, admin):
    for name in ["inbox", "salaries"]:
        admin.post("/topics", name=name)
        admin.write(f"/topics/{name}", ["a letter"], partition=0)
        admin.wait_for_success("POST", "/groups/payroll/offsets", json={"offsets": [{"topic": name}]})
    admin.post("/queues", name="bonuses")
    wait_for("both lags are known", lambda: len(admin.post("/lags")["lags"]) >= 2)
    clerk = user(secure, admin, "clerk", inbox="READ")

    console = console_of(secure).open("/topics/inbox/records")
    console.check_layout("login")
    for password, text in [("guess", "the password is wrong"), (PASSWORD, "a letter")]:
        console.fill(user="clerk", password=password)
        console.press("Log in")
        console.shows(text)
    assert console.page.evaluate("document.cookie") == ""
    expect(console.page.get_by_label("Sections").get_by_role("link")).to_have_text(
        ["Overview", "Topics", "Groups", "Queues", "Exchanges", "Virtual hosts", "Schemas"]
    )
    lists = ["/", "/topics", "/groups", "/queues", "/exchanges", "/hosts/%2F", "/schemas"]
    for path in [*lists, "/topics/inbox/schemas", "/topics/inbox/settings", "/topics/inbox"]:
        text = console.open(path).main.text_content()
        assert not [name for name in ["salaries", "payroll", "bonuses"] if name in text]
        assert set(console.main.get_by_role("button").all_text_contents()) <= {"Copy"}
    assert "access denied" not in secure.log()

    metrics = ["METRIC_PRODUCED_BYTES", "METRIC_LAG", "METRIC_WAITING_MESSAGES"]
    assert clerk.post("/metric-history", metrics=metrics, names=["", "salaries", "payroll", "bonuses"])["series"] == []
    for path in ["/connections", "/cluster/health", "/queues/bonuses/messages", "/queues/bonuses/bindings"]:
        clerk.refusal(403, "GET", path)

    admin.call("PUT", "/users/clerk", json={"password": "another one"})
    console.shows("Log in to Highwater")
    console.forgive("401")


def test_purge_is_offered_to_those_who_may_delete_and_not_to_readers(console_of, secure, admin):
    topic = admin.post("/queues", name="chores")["topic"]
    for name, operation, buttons in [("worker", "READ", []), ("janitor", "DELETE", ["Purge", "Delete"])]:
        user(secure, admin, name, **{topic: operation})
        console = console_of(secure).open("/queues/chores")
        console.fill(user=name, password=PASSWORD)
        console.press("Log in")
        console.shows("Stored in topic")
        assert console.main.locator("header").get_by_role("button").all_text_contents() == buttons


def test_a_right_on_one_name_offers_no_button_for_another(console_of, secure, admin):
    for name in ["own.old", "foreign.old", "own.live", "foreign.live"]:
        admin.post("/topics", name=name, partitions=1)
    for name in ["own.old", "foreign.old"]:
        admin.call("DELETE", f"/topics/{name}")
    for name in ["own.live", "foreign.live"]:
        admin.wait_for_success("POST", f"/groups/{name}/offsets", json={"offsets": [{"topic": name}]})
    user(secure, admin, "owner")
    for rule in ["all --topic=own.*", "describe --topic=*", "read --group=*", "describe --transactional-id=*", "write --transactional-id=own.*"]:
        secure.run("acl", "add", "owner", *rule.split())
    console = console_of(secure).open("/topics")
    console.fill(user="owner", password=PASSWORD)
    console.press("Log in")
    console.shows("foreign.old", card="Deleted topics")
    expect(console.main.get_by_role("row", name="Restore")).to_have_text([re.compile("own.old")])
    owner = Api(secure, scheme="https", verify=admin.options["verify"], auth=("owner", PASSWORD))
    for name, is_own in [("own.live", True), ("foreign.live", False)]:
        console.open(f"/groups/{name}").shows("Coordinator")
        assert console.main.get_by_role("button", name="Reset offsets").count() == is_own
        assert ("Transact" in owner.get("/rights", transactional_id=name)["actions"]) == is_own


def test_a_link_works_once_and_its_login_holds_on_all_nodes_until_the_logout(console_of, tmp_path):
    with DevCluster(tmp_path, 3, "--secure") as nodes:
        nodes.run("user", "create", "ada", "--read=orders-*", "--group=billing")
        link, console, latecomer = link_of(nodes), console_of(nodes), console_of(nodes)
        console.page.goto(link)
        console.shows("The cluster is healthy", "admin")
        assert link.split("/")[-1] not in console.page.url
        latecomer.page.goto(link)
        latecomer.shows("This link was used or has expired")
        latecomer.forgive("401")

        [cookie] = console.page.context.cookies()
        stolen = {cookie["name"]: cookie["value"]}
        for node in [1, 2, 3]:
            console.open("/access", node).shows("allow read", "orders-*")
        console.check_layout("access")
        Api(nodes, cookies=stolen, headers={"Origin": "http://127.0.0.1:1"}).refusal(403, "DELETE", "/users/ada")
        assert not requests.post(f"http://{nodes.address('http')}/login", cookies=stolen).cookies
        Api(nodes, cookies={cookie["name"]: link_of(nodes).split("/")[-1]}).refusal(401, "GET", "/topics")
        console.press("Log out")
        console.shows("Log in to Highwater")
        console.forgive("401")
        for node in [1, 2, 3]:
            Api(nodes, node, cookies=stolen).refusal(401, "GET", "/topics")


def test_a_token_logs_in_a_script_and_a_browser(console_of, tmp_path):
    key, keys = rsa.generate_private_key(65537, 2048), tmp_path / "keys.json"
    keys.write_text(json.dumps({"keys": [jwt.algorithms.RSAAlgorithm.to_jwk(key.public_key(), as_dict=True)]}))
    claims = {"iss": "https://127.0.0.1", "aud": "highwater", "sub": "grace"}
    valid, expired = (jwt.encode({**claims, "exp": int(time.time()) + seconds}, key, "RS256") for seconds in [3600, -3600])
    with DevCluster(tmp_path, 1, "--secure") as node:
        node.stop()
        with (tmp_path / "secrets/node-1.toml").open("a") as settings:
            settings.write(f'\n[oidc]\nissuer = "{claims["iss"]}"\naudience = "highwater"\nkeys = "{keys}"\n')
        node.start()
        Api(node, headers={"Authorization": f"Bearer {valid}"}).wait_for_success("GET", "/topics")
        assert "expired" in Api(node, headers={"Authorization": f"Bearer {expired}"}).refusal(401, "GET", "/topics")
        console = console_of(node).open()
        console.fill(token=valid)
        console.press("Use the token")
        console.shows("grace", "You see your own topics")
        console.page.close()
