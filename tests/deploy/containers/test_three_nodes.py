"""The cluster of deploy/compose.yaml: new, and on the volumes of version 0.4.0."""

import re
import shlex
import ssl
import tomllib
import urllib.request
from pathlib import Path

import pytest
from container import Container
from harness import BINARY, ROOT, Failure
from place import HOST, Place
from project import Project
from shell import run

FILE = ROOT / "deploy/compose.yaml"
COMPOSE = "docker compose -f deploy/compose.yaml"
SIBLING_PORTS = {"grpc": 7400, "console": 7402, "kafka": 9092, "amqp": 5672}
HOST_PORTS = {"grpc": 17400, "console": 17402, "kafka": 17403, "amqp": 17404}
# Version 0.4.0, whose compose file keeps ca.key in the nodes' volume.
RELEASED_COMMIT = "28f6119a"
# Spares reading the journal.
KEY_FILE_BYTES_MAX = 1 << 16


@pytest.fixture(scope="class")
def node(project: Project) -> Container:
    project.up(FILE)
    return project.containers["node-1"]


@pytest.fixture(scope="class")
def login(project: Project, node: Container) -> Path:
    """The profile of a user who may use all topics, groups and queues."""
    node.exec("highwater", "cluster", "status", "--wait", "healthy")
    node.exec("highwater", "topic", "create", "orders", "--partitions", 6)
    path = project.folder / "shop.toml"
    path.touch(mode=0o600)
    path.write_text(node.exec("highwater", "user", "create", "shop", "--group", "*"))
    node.exec("highwater", "acl", "add", "shop", "all", "--topic", "*")
    return path


def tls_of(login: Path) -> ssl.SSLContext:
    return ssl.create_default_context(cadata=tomllib.loads(login.read_text())["ca"])


def assert_each_node_has_only_its_own_key(project: Project) -> None:
    for name, container in project.containers.items():
        seen = [path for folder in ["etc", "var"] for path in (container.process / "root" / folder).rglob("*") if path.is_file()]
        small = [path for path in seen if path.stat().st_size < KEY_FILE_BYTES_MAX]
        assert [path.name for path in small if b"PRIVATE KEY" in path.read_bytes()] == [f"{name}.toml"]


class TestNewCluster:
    def test_the_commands_in_the_comment_work_as_typed(self, project: Project, node: Container) -> None:
        up, *commands = re.findall(r"^#   (\S.*)", FILE.read_text(), re.MULTILINE)
        assert up.startswith(f"{COMPOSE} up")
        script = re.sub(f"{COMPOSE} exec (-T )?node-1", shlex.join(node.exec_prefix()), "\n".join(commands))
        assert "docker compose" not in script
        assert "hello, log\n" in run("bash", "-euo", "pipefail", "-c", f"umask 022\n{script}", folder=project.folder)
        read = [BINARY, "consume", "first", "--from", "earliest", "--until-end", "--profile", project.folder / "billing.toml"]
        assert Place(project.network.sibling()).run(*read) == "hello, log\n"
        assert HOST.run(*read, "--server", "localhost:17400") == "hello, log\n"

    @pytest.mark.parametrize("protocol", SIBLING_PORTS)
    def test_a_sibling_logs_in(self, project: Project, login: Path, protocol: str) -> None:
        name = "sibling" if protocol == "amqp" else "orders"
        brokers = Place(project.network.sibling()).use(protocol, f"node-1:{SIBLING_PORTS[protocol]}", name, login)
        assert protocol != "kafka" or brokers == ["node-1:9092", "node-2:9092", "node-3:9092"]

    @pytest.mark.parametrize("protocol", HOST_PORTS)
    def test_the_host_logs_in(self, login: Path, protocol: str) -> None:
        brokers = HOST.use(protocol, f"localhost:{HOST_PORTS[protocol]}", "host" if protocol == "amqp" else "orders", login)
        assert protocol != "kafka" or brokers == ["localhost:17403", "localhost:17413", "localhost:17423"]

    @pytest.mark.parametrize("port", [17402, 17412, 17422])
    def test_each_node_publishes_the_console(self, login: Path, port: int) -> None:
        with urllib.request.urlopen(f"https://localhost:{port}/", context=tls_of(login), timeout=60) as page:
            assert b"<title>Highwater" in page.read()

    def test_a_link_logs_the_administrator_in_at_the_published_port(self, node: Container, login: Path) -> None:
        secret = node.exec("highwater", "console").strip().split("#/login/")[1]
        request = urllib.request.Request("https://localhost:17402/login", method="POST", headers={"Authorization": f"Link {secret}"})
        with urllib.request.urlopen(request, context=tls_of(login), timeout=60) as response:
            assert "Set-Cookie" in response.headers

    def test_no_node_has_the_key_of_another_node_the_administrator_or_the_authority(self, project: Project, node: Container) -> None:
        assert_each_node_has_only_its_own_key(project)

    def test_logins_and_records_outlast_down_and_up(self, project: Project, node: Container, login: Path) -> None:
        node.exec("highwater", "produce", "orders", stdin="before the restart")
        project.down()
        project.up(FILE)
        read = ["consume", "orders", "--from", "earliest", "--until-end", "--profile", login, "--server", "localhost:17400"]
        assert "before the restart" in HOST.run(BINARY, *read)


def test_the_key_leaves_the_volume_of_the_released_file(project: Project) -> None:
    released = project.folder / "compose.yaml"
    try:
        text = run("git", "show", f"{RELEASED_COMMIT}:deploy/compose.yaml", folder=ROOT)
    except Failure:
        pytest.skip("this clone lacks the history")
    # Like a rootless engine, the tests refuse a limit for files.
    released.write_text(text.replace("  ulimits:\n    nofile: 65536\n", ""))
    project.up(released)
    project.containers["node-1"].exec("/highwater", "topic", "create", "first")
    project.containers["node-1"].exec("/highwater", "produce", "first", stdin="hello, log")
    key = (project.folder / "volume-secrets/secrets/ca.key").read_text()
    project.down()

    project.up(FILE)
    assert (project.folder / "volume-authority/ca.key").read_text() == key
    assert_each_node_has_only_its_own_key(project)
    assert project.containers["node-1"].exec("highwater", "consume", "first", "--from", "earliest", "--until-end") == "hello, log\n"
