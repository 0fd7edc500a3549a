"""Clients that do not use the names of the pods: those outside Kubernetes, and Prometheus."""

import base64
import json
import sys
from pathlib import Path

from runner import readme
from runner.checks import expect, expect_equal, output, refusal, until
from runner.release import Release
from stand_in import api
from stand_in.network import RUN_OUTSIDE

SHARED = "highwater.example.com"
NAMES = [f"highwater-{number}.example.com" for number in (1, 2, 3)]


def outside_clients_reach_every_leader(release: Release) -> None:
    readme.follow("Clients outside Kubernetes")
    release.wait_until_healthy()
    refusal(
        *RUN_OUTSIDE, "curl", "--insecure", f"https://{release.pods()['highwater-1']['status']['podIP']}:7402/healthz"
    )

    release.highwater("topic", "create", "outside", "--partitions", "6")
    client = [*RUN_OUTSIDE, "highwater", "--profile", str(release.profile), "--server", f"{NAMES[0]}:7400"]
    for partition in range(6):
        output(
            *client,
            "produce",
            "outside",
            "--partition",
            str(partition),
            "--delivery-timeout",
            "30s",
            stdin=f"{partition}\n",
        )
    expect_equal(
        sorted(output(*client, "consume", "outside", "--from", "earliest", "--until-end").split()),
        list("012345"),
        "records",
    )

    brokers = output(
        *RUN_OUTSIDE, sys.executable, Path(__file__).with_name("first_contact.py"), release.profile, SHARED
    )
    expect_equal(sorted(brokers.split()), [f"{name}:9094" for name in NAMES], "Kafka's brokers")
    output(*RUN_OUTSIDE, "curl", "--fail", "--cacert", "highwater-secrets/ca.pem", f"https://{SHARED}:7402/readyz")


def pod_monitor_describes_a_scrape_that_works(release: Release) -> None:
    anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    api.call(
        "POST",
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        {
            "metadata": {"name": "podmonitors.monitoring.coreos.com"},
            "spec": {
                "group": "monitoring.coreos.com",
                "scope": "Namespaced",
                "names": {"plural": "podmonitors", "kind": "PodMonitor"},
                "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": anything}}],
            },
        },
    )
    until("the API server knows PodMonitors", lambda: "podmonitors" in output("kubectl", "api-resources"))
    readme.follow("Prometheus")

    def secret(reference: api.Object) -> str:
        return base64.b64decode(release.get("secret", reference["name"])["data"][reference["key"]]).decode()

    spec = release.get("podmonitor", "highwater")["spec"]
    endpoint = spec["podMetricsEndpoints"][0]
    login, name = endpoint["basicAuth"], endpoint["tlsConfig"]["serverName"]
    Path("scrape-ca.pem").write_text(secret(endpoint["tlsConfig"]["ca"]["secret"]))
    pods = release.get("pods", "--selector", ",".join(map("=".join, spec["selector"]["matchLabels"].items())))["items"]
    expect_equal(len(pods), 3, f"pods that {json.dumps(spec['selector'])} selects")
    for pod in pods:
        port = next(
            port["containerPort"] for port in pod["spec"]["containers"][0]["ports"] if port["name"] == endpoint["port"]
        )
        metrics = output(
            "curl",
            "--fail",
            "--cacert",
            "scrape-ca.pem",
            "--resolve",
            f"{name}:{port}:{pod['status']['podIP']}",
            "--user",
            f"{secret(login['username'])}:{secret(login['password'])}",
            f"{endpoint['scheme']}://{name}:{port}/metrics",
        )
        expect("highwater_" in metrics, "the answer has no metrics")
