"""Checks what Helm renders and what it refuses, without a cluster."""

import json
import re
import shutil
import time
import tomllib
from pathlib import Path

from runner import checkout, readme
from runner.checkout import CHART
from runner.checks import expect, expect_equal, output, refusal
from stand_in.api import Object

# Every value of the last published chart.
RELEASED_VALUES: Object = {
    "image": "registry.example.com/highwater",
    "tag": checkout.RELEASED_VERSION,
    "imagePullSecrets": ["login"],
    "nodes": 5,
    "secret": "files",
    "envSecret": "bucket",
    "storage": {"size": "1Ti", "className": "fast"},
    "stopWaitSeconds": 60,
    "external": {
        "enabled": True,
        "type": "NodePort",
        "annotations": {"name": "node-NODE", "internal": True},
        "shared": {"enabled": True, "annotations": {"name": "all"}},
    },
    "resources": {"limits": {"memory": "2Gi"}},
    "podAnnotations": {"prometheus.io/port": 7402},
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"key": "storage", "operator": "Exists"}],
    "settings": {"topic.partitions": 6},
    "spread": "preferred",
    "apply": {"files": {"shop.toml": "topics.orders = {}\n"}, "secret": "passwords", "allowDestructive": True},
    "skipUpgradeCheck": True,
    "serviceAccount": {"annotations": {"role": "bucket"}},
    "omitUserIds": True,
    "podMonitor": {"enabled": True, "secret": "scraper"},
    "merge": {"statefulSet": {"spec": {"minReadySeconds": 5}}},
}
ALL_OBJECTS: Object = {
    "external": {"enabled": True, "shared": {"enabled": True}},
    "podMonitor": {"enabled": True},
    "apply": {"files": {"shop.toml": "topics.orders = {}\n"}, "secret": "passwords"},
    "settings": {"http.api": True},
}
REFUSED: list[tuple[Object, str]] = [
    ({"node": 4}, "node"),
    ({"tag": 1.10}, "tag"),
    ({"image": "registry.example.com:5000/highwater:0.5.0"}, "image"),
    ({"serviceAccount": {"name": "mine", "annotations": {"role": "bucket"}}}, "annotations"),
    ({"nodes": -1}, "nodes"),
    ({"storage": {"class": "fast"}}, "class"),
    ({"spread": "always"}, "spread"),
    ({"merge": {"deployment": {}}}, "deployment"),
    ({"settings": {"HIGHWATER_LOG": "debug"}}, "HIGHWATER_LOG"),
    ({"settings": {"node.id": 1}}, "node.id"),
    ({"settings": {"http.api": True, "http": {"api": False}}}, "twice"),
    ({"apply": {"files": {"shop.yaml": ""}}}, "shop.yaml"),
]


def play(folder: Path) -> None:
    began = time.monotonic()
    output("helm", "lint", "--strict", CHART)
    for values, reason in REFUSED:
        said = refusal("helm", "template", "shop", CHART, "--values", "-", stdin=json.dumps(values))
        expect(reason in said, f"the refusal of {values} does not name {reason}: {said}")
    examples = [text for blocks in readme.sections().values() for language, text in blocks if language == "yaml"]
    for example in examples:
        output("helm", "template", "shop", CHART, "--values", "-", stdin=example)
    _released_values_keep_their_meaning(folder)
    _containers_mount_only_the_keys_they_need()
    _copy_takes_one_file_and_the_authority(folder)
    _a_restart_is_checked_and_prepared()
    _no_selector_takes_a_job_for_a_node()
    _settings_become_variables()
    _merge_reaches_every_object()
    _accounts_and_user_ids()
    print(f"ok  {'render':10} {time.monotonic() - began:4.0f} s", flush=True)


def _released_values_keep_their_meaning(folder: Path) -> None:
    released = checkout.released_chart(folder)
    # This is what `helm upgrade --reuse-values` renders: today's templates with the old defaults.
    reused = shutil.copytree(CHART, folder / "reused-chart")
    shutil.copy(released / "values.yaml", reused)
    for values in ({}, RELEASED_VALUES):
        old, new = _render(values, released), _render(values)
        expect_equal(_render(values, reused), new, "objects with --reuse-values")
        expect_equal(new.keys(), old.keys(), "objects")
        # Each upgrade creates its Jobs anew.
        for name in old.keys() - {"StatefulSet/shop", "Job/shop-check", "Job/shop-apply"}:
            expect_equal(new[name] | {"metadata": None}, old[name] | {"metadata": None}, name)
            expect_equal(new[name]["metadata"].get("annotations"), old[name]["metadata"].get("annotations"), name)
        old_spec, new_spec = (objects["StatefulSet/shop"]["spec"] for objects in (old, new))
        expect_equal(new_spec | {"template": None}, old_spec | {"template": None}, "the StatefulSet's immutable fields")
        for field in _pod(old).keys() - {"containers", "volumes"}:
            expect_equal(_pod(new)[field], _pod(old)[field], field)
        expect(all(volume in _pod(new)["volumes"] for volume in _pod(old)["volumes"]), "a volume has changed")
        for field in ("resources", "envFrom", "args"):
            expect_equal(_pod(new)["containers"][0].get(field), _pod(old)["containers"][0].get(field), field)


def _containers_mount_only_the_keys_they_need() -> None:
    objects, mounted = _render(ALL_OBJECTS), {}
    for name in ("StatefulSet/shop", "Job/shop-check", "Job/shop-apply"):
        pod = objects[name]["spec"]["template"]["spec"]
        expect(not pod.get("shareProcessNamespace"), f"the containers of {name} see each other's files in /proc")
        secrets = {volume["name"]: volume["secret"] for volume in pod["volumes"] if "secret" in volume}
        for container in pod.get("initContainers", []) + pod["containers"]:
            for mount in container.get("volumeMounts", []):
                if secret := secrets.get(mount["name"]):
                    mounted[container["name"]] = [item["key"] for item in secret.get("items", [])] or "all"
    expect("highwater" not in mounted, "the node's container mounts the secret")
    admin = ["admin.toml"]
    expect_equal(
        mounted,
        {"copy": "all", "copier": "all", "check": admin, "settings": ["node-1.toml"], "wait": admin, "apply": admin},
        "files of the secret, by container",
    )
    expect_equal(_pod(_render({"nodes": 4})), _pod(_render({})), "the pod after adding a node")


def _copy_takes_one_file_and_the_authority(folder: Path) -> None:
    secret, own = folder / "secret", folder / "own-files"
    secret.mkdir()
    own.mkdir()
    for name in ("node-1", "node-11", "admin"):
        sections = "[oidc]\nca = '''\nprovider\n'''\n[tls]\nca = '''\nauthority\n'''\n"
        (secret / f"{name}.toml").write_text(f"{sections}key = '''\n{name}\n'''\n")
    command = _pod(_render({}))["initContainers"][0]["command"]
    expect(not re.search(r"\$[$(]", " ".join(command)), "Kubernetes would expand a part of the script")
    output(*command, secret, own, "1", "once")
    expect_equal(
        {path.name: tomllib.loads(path.read_text()) for path in own.iterdir()},
        {
            "node-1.toml": tomllib.loads((secret / "node-1.toml").read_text()),
            "profile.toml": {"servers": ["unix:/var/lib/highwater/admin.sock"], "ca": "authority\n"},
        },
        "the node's files",
    )
    said = refusal(*command, secret, own, "2", "once")
    expect("node-2.toml" in said, f"the refusal does not name the missing file: {said}")


def _a_restart_is_checked_and_prepared() -> None:
    objects = _render({})
    expect_equal(
        _pod(objects)["containers"][0]["lifecycle"]["preStop"]["exec"]["command"][2:],
        ["prepare-stop", "--server=unix:/var/lib/highwater/admin.sock", "--timeout=300s"],
        "the stop hook",
    )
    expect("Job/shop-check" in objects, "an upgrade has no check")


def _no_selector_takes_a_job_for_a_node() -> None:
    objects = _render(ALL_OBJECTS | {"spread": "strict"})
    selectors = [
        json.loads(text) for text in re.findall(r'"(?:selector|matchLabels)": (\{[^{}]*\})', json.dumps(objects))
    ]
    expect(len(selectors) >= 10, f"only {len(selectors)} selectors")
    for job in ("Job/shop-check", "Job/shop-apply"):
        labels = objects[job]["spec"]["template"]["metadata"]["labels"]
        expect(not any(selector.items() <= labels.items() for selector in selectors), f"a selector matches {job}")
    expect_equal({item["metadata"]["namespace"] for item in objects.values()}, {"sales"}, "namespaces")


def _settings_become_variables() -> None:
    settings = {
        "limits.connections": 1_000_000,
        "log": {"level": "debug"},
        "http.hosts": ["a", "b"],
        "http.api": False,
        "node.rack": "",
    }
    variables = _pod(_render({"settings": settings}))["containers"][0]["env"][2:]
    expect_equal(
        [(variable["name"], variable.get("value")) for variable in variables],
        [
            ("HIGHWATER_HTTP_API", "false"),
            ("HIGHWATER_HTTP_HOSTS", "a,b"),
            ("HIGHWATER_LIMITS_CONNECTIONS", "1000000"),
            ("HIGHWATER_LOG", "debug"),
            ("HIGHWATER_NODE_RACK", ""),
        ],
        "variables",
    )


def _merge_reaches_every_object() -> None:
    keys = json.loads((CHART / "values.schema.json").read_text())["properties"]["merge"]["propertyNames"]["enum"]
    objects = _render(ALL_OBJECTS | {"merge": {key: {"metadata": {"labels": {"key": key}}} for key in keys}})
    expect_equal({item["metadata"]["labels"].get("key") for item in objects.values()}, set(keys), "merged labels")

    variable = {"name": "AWS_REGION", "value": "eu-west-1"}
    change = {"containers": [{"name": "highwater", "env": [variable], "livenessProbe": None, "args": ["serve"]}]}
    expected = _pod(_render({}))
    container = expected["containers"][0]
    container |= {"env": [*container["env"], variable], "args": ["serve"]}
    del container["livenessProbe"]
    expect_equal(
        _pod(_render({"merge": {"statefulSet": {"spec": {"template": {"spec": change}}}}})), expected, "the merged pod"
    )


def _accounts_and_user_ids() -> None:
    expect_equal(_pod(_render({}))["serviceAccountName"], "shop", "the default account")
    objects = _render(ALL_OBJECTS | {"omitUserIds": True, "serviceAccount": {"name": "backups"}})
    expect("65532" not in json.dumps(objects), "omitUserIds leaves an id")
    expect_equal(
        (_pod(objects)["serviceAccountName"], "ServiceAccount/shop" in objects),
        ("backups", False),
        "an existing account",
    )


def _render(values: Object, chart: Path = CHART) -> dict[str, Object]:
    """Returns the objects by KIND/NAME."""
    text = output("helm", "template", "shop", chart, "--namespace", "sales", "--values", "-", stdin=json.dumps(values))
    # Python has no parser for YAML. This prints one JSON object after another.
    printed = output(
        "kubectl",
        "patch",
        "--local",
        "--filename",
        "-",
        "--type",
        "merge",
        "--patch",
        "{}",
        "--output",
        "json",
        stdin=text,
    )
    return {
        f"{item['kind']}/{item['metadata']['name']}": item
        for item in json.loads("[" + printed.replace("}\n{", "},{") + "]")
    }


def _pod(objects: dict[str, Object]) -> Object:
    return dict(objects["StatefulSet/shop"]["spec"]["template"]["spec"])
