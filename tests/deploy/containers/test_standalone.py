"""One container with HIGHWATER_STANDALONE=true: from deploy/compose.standalone.yaml, and as Testcontainers starts it."""

import pytest
from container import Container
from harness import BINARY, ROOT, Failure
from place import HOST, Place
from project import Project

FILE = ROOT / "deploy/compose.standalone.yaml"
SIBLING_PORTS = {"grpc": 7400, "console": 7402, "kafka": 9092, "amqp": 5672, "management": 15672}
HOST_PORTS = SIBLING_PORTS | {"kafka": 9094}


def name_for(protocol: str, suffix: str) -> str:
    """Kafka's client gets a topic that does not exist yet."""
    return "first" if protocol in ["grpc", "console"] else f"{protocol}-{suffix}"


@pytest.fixture(scope="class")
def composed(project: Project) -> Container:
    project.up(FILE)
    project.containers["highwater"].exec("highwater", "topic", "create", "first")
    return project.containers["highwater"]


@pytest.fixture(scope="class")
def mapped(project: Project) -> dict[int, int]:
    """Starts a container as `docker run --publish-all` does. Returns the host's port for each exposed one."""
    node = project.start("random", environment={"HIGHWATER_STANDALONE": "true"})
    ports = {port: node.endpoint.publish(port) for port in project.image.ports}
    node.wait_until_healthy()
    node.exec("highwater", "topic", "create", "first")
    node.exec("highwater", "node", "advertise", "--kafka-external", f"localhost:{ports[9094]}")
    return ports


class TestComposeFile:
    def test_it_says_that_it_has_no_logins(self, composed: Container) -> None:
        assert "nobody has to log in" in composed.log.read_text()

    def test_the_host_has_only_the_published_ports(self, composed: Container) -> None:
        with pytest.raises(Failure, match="unreachable"):
            HOST.run(BINARY, "health", "--url", f"http://{composed.endpoint.address}:7402")

    @pytest.mark.parametrize("protocol", SIBLING_PORTS)
    def test_a_sibling_uses_the_name_of_the_service(self, project: Project, composed: Container, protocol: str) -> None:
        sibling = Place(project.network.sibling())
        brokers = sibling.use(protocol, f"highwater:{SIBLING_PORTS[protocol]}", name_for(protocol, "sibling"))
        assert protocol != "kafka" or brokers == [f"{composed.endpoint.address}:9092"]

    @pytest.mark.parametrize("protocol", HOST_PORTS)
    def test_the_host_uses_the_fixed_ports(self, composed: Container, protocol: str) -> None:
        brokers = HOST.use(protocol, f"localhost:{HOST_PORTS[protocol]}", name_for(protocol, "host"))
        assert protocol != "kafka" or brokers == ["localhost:9094"]

    def test_a_new_container_keeps_the_records_and_forgets_the_advertised_port(self, project: Project, composed: Container) -> None:
        composed.exec("highwater", "produce", "first", stdin="before the restart")
        composed.exec("highwater", "node", "advertise", "--kafka-external", "localhost:19094")
        project.down()
        project.up(FILE)
        address = project.containers["highwater"].endpoint.address
        assert address != composed.endpoint.address
        assert "before the restart" in HOST.run(BINARY, "consume", "first", "--from", "earliest", "--until-end")
        assert HOST.use("kafka", "localhost:9094", "first") == ["localhost:9094"]
        assert Place(project.network.sibling()).use("kafka", "highwater:9092", "first") == [f"{address}:9092"]


def test_a_variable_advertises_another_fixed_port(project: Project) -> None:
    variables = {"HIGHWATER_STANDALONE": "true", "HIGHWATER_ADVERTISE_KAFKA_EXTERNAL": "localhost:19094"}
    node = project.start("other", environment=variables)
    node.endpoint.publish(9094, host_port=19094)
    node.exec("highwater", "cluster", "status", "--wait", "healthy")
    assert HOST.use("kafka", "localhost:19094", "first") == ["localhost:19094"]


class TestRandomPorts:
    @pytest.mark.parametrize("protocol", HOST_PORTS)
    def test_the_host_uses_the_mapped_ports(self, mapped: dict[int, int], protocol: str) -> None:
        brokers = HOST.use(protocol, f"localhost:{mapped[HOST_PORTS[protocol]]}", name_for(protocol, "host"))
        assert protocol != "kafka" or brokers == [f"localhost:{mapped[9094]}"]

    def test_the_port_can_be_advertised_from_outside(self, project: Project, mapped: dict[int, int]) -> None:
        address = f"127.0.0.1:{project.containers['random'].endpoint.publish(9094)}"
        HOST.run(BINARY, "node", "advertise", "--kafka-external", address, "--server", f"localhost:{mapped[7400]}")
        assert HOST.use("kafka", address, "first") == [address]

    def test_siblings_are_not_sent_to_the_mapped_port(self, project: Project, mapped: dict[int, int]) -> None:
        brokers = Place(project.network.sibling()).use("kafka", "random:9092", "first")
        assert brokers == [f"{project.containers['random'].endpoint.address}:9092"]
