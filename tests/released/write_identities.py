"""The part of `write-data` that says who a client is. The archive has no certificates, which would expire: the tests issue them."""

from pathlib import Path

from harness import Cluster
from node_calls import save_json

SETTINGS = {
    "ssl.principal.mapping.rules": "RULE:^CN=(.*)-laptop$/$1/L,RULE:^CN=billing-.*$/service/",
    "super.users": "User:grace;User:CN=billing-root;Group:ops",
    "oidc.groups.claim": "realm_access.roles",
}
RULES = [
    "User:CN=billing-1 read --topic relaxed",
    "service read --topic trimmed --host 127.0.0.0/8",
    "service read --topic codecs --host 10.0.0.0/8",
    "Group:interns write --topic orders --deny",
]


def declare(node: Cluster, folder: Path) -> None:
    node.run("cluster set", *(f"{name}={value}" for name, value in SETTINGS.items()))
    for rule in RULES:
        node.run(f"acl add {rule}")
    settings = node.json("cluster settings")
    save_json(folder / "identities.json", {name: settings[name] for name in SETTINGS})
