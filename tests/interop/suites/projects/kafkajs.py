"""The tests of KafkaJS, from the files that use a broker. They come from its repository, because its npm package lacks them."""

import json
import os
import re
import shlex
import tempfile
import tomllib
from functools import partial
from pathlib import Path

from harness import BINARY, Cluster, Settings, installed
from harness import install as output_of
from harness.ports import BLOCK_PORTS

from ecosystems import npm
from ecosystems.scripts import add_kafka_tools, write_script
from runner.job import Job, Results, Verdict
from runner.nodes import BOOTSTRAP, FIRST_PORT, Nodes, create_user
from runner.suite import FAILS_ON_KAFKA, KAFKA_VERSION, Commands, Stage, Suite

VERSION, COMMIT = "2.2.4", "c08472878724ce5fc62a9a9aa865255d7e7682a6"
REPOSITORY = os.environ.get("KAFKAJS_REPOSITORY", "https://github.com/tulios/kafkajs")
FAILURES = {
    r"max timestamp difference|^broker/describeConfigs: |ListOffsets v0|ignores invalid transaction fields": FAILS_ON_KAFKA,
    r"emits request timeout events": "expects a response to take more than 1 ms, which is not so in every run",
    r"#connect PLAINTEXT rejects the Promise": "needs a DNS server, and the suites run without a network",
    r"createAcls (checks topic access|can produce to allowed topic)":
        "expects that ACLs for a user apply on a node that also serves clients without a login",
}
PACKAGES = [
    "execa@2.1.0", "glob@7.2.3", "ip@1.1.9", "jest@25.5.4", "jest-circus@25.5.4", "jest-extended@0.11.5", "jsonwebtoken@9.0.2",
    "mockdate@2.0.5", "semver@6.3.1", "uuid@3.4.0",
]
KAFKA_PORTS = [9092, 9095, 9098]
FILES_WITH_PORTS = ["source/testHelpers/index.js", "source/src/broker/__tests__/connect.spec.js"]
PLAIN_USERS = {"test": "testtest", "alice": "alicealice", "bob": "bobbob"}
SETTINGS = {
    "insecure": "true",  # Serves clients with and without TLS.
    "kafka.broker_ids_from_zero": "true",
    "topic.partitions": 2,
    "topic.replication_factor": 2,
    "groups.initial_rebalance_delay": "0s",
}
VERDICTS = {"passed": Verdict.PASSED, "pending": Verdict.SKIPPED, "todo": Verdict.SKIPPED}


def install() -> Path:
    folder = installed(f"suites/kafkajs-{VERSION}", [], build)
    # The suite's own script calls a tool in Kafka's container.
    add_partitions = f'{shlex.quote(str(BINARY))} topic add-partitions "$TOPIC" --total "$PARTITIONS"'
    write_script(folder / "source/scripts/addPartitions.sh", add_partitions)
    add_kafka_tools(folder)
    return folder


def build(_: Path) -> Commands:
    yield ["git", "init", "source"]
    yield ["git", "-C", "source", "fetch", "--depth=1", REPOSITORY, COMMIT]
    yield ["git", "-C", "source", "checkout", COMMIT]
    # The suite expects TLS and logins at the two ports after each broker's own. A node serves them all at one port.
    for port in KAFKA_PORTS:
        yield ["sed", "--in-place", "-E", f"s/{port + 1}|{port + 2}/{port}/g", *FILES_WITH_PORTS]
    yield npm.add(*PACKAGES)


def stages(folder: Path) -> list[Stage]:
    source = folder / "source"
    jest = [
        folder / "node_modules/.bin/jest", "--ci", "--json", "--forceExit", "--no-watchman", "--runInBand", "--reporters=default",
        f"--cacheDirectory={folder}/jest-cache", "--runTestsByPath",
    ]
    environment = {"KAFKA_VERSION": KAFKA_VERSION, "KAFKAJS_DEBUG_PROTOCOL_BUFFERS": "1"}
    jobs = []
    for file in sorted(source.glob("src/**/*.spec.js")):
        if re.search(r"createCluster|createConnection|[cC]onnectionOpts", file.read_text()):
            name = str(file.relative_to(source / "src")).replace("__tests__/", "").removesuffix(".spec.js")
            jobs.append(Job(name, [*jest, file], source, environment, partial(parse, name), seconds_max=600))
    tls = certificates()
    nodes = Nodes(SETTINGS, KAFKA_PORTS, lambda node: tls[node - 1])
    return [Stage(nodes, jobs, jobs_at_once=3, prepare=partial(prepare, folder))]


def certificates() -> list[Settings]:
    """Returns new TLS settings for each node. The tests accept any certificate."""
    with tempfile.TemporaryDirectory() as temporary:
        hosts = [f"127.0.0.1:{FIRST_PORT + BLOCK_PORTS * place}" for place in range(len(KAFKA_PORTS))]
        output_of([BINARY, "cluster", "prepare", *hosts], Path(temporary))
        nodes = [tomllib.loads(file.read_text()) for file in sorted(Path(temporary).glob("*/node-*.toml"))]
    return [{f"tls.{name}": text for name, text in node["tls"].items()} for node in nodes]


def prepare(folder: Path, cluster: Cluster) -> None:
    """Creates the users and the topic. Only Kafka's API can give a user a different password for each mechanism."""
    for user, password in PLAIN_USERS.items():
        create_user(cluster, user, password)
    for bits in [256, 512]:
        change = ["--alter", "--user=testscram", "--add-config", f"SCRAM-SHA-{bits}=[password=testtestscram={bits}]"]
        output_of(["kafka/bin/kafka-configs.sh", "--bootstrap-server", BOOTSTRAP, *change], folder)
    cluster.run("topic", "create", "test-topic-already-exists")


def parse(name: str, output: str) -> Results:
    """Reads Jest's report, which is one line of JSON."""
    return [
        (f"{name}: {test['fullName']}", VERDICTS.get(test["status"], Verdict.FAILED))
        for report in re.findall(r'^\{"numFailedTestSuites".*\}', output, re.MULTILINE)
        for file in json.loads(report)["testResults"]
        for test in file["assertionResults"]
    ]


SUITE = Suite("kafkajs", VERSION, install, stages, FAILURES)
