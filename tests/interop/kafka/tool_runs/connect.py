"""Kafka Connect in distributed mode: one connector reads a file into a topic, another one writes the topic to a second file."""

from collections.abc import Sequence

from harness import free_ports

from .stage import Stage, absent, call, require_once

CONNECTORS = "org.apache.kafka.connect.file.FileStream"


def run(stage: Stage, exactly_once: bool = False) -> str:
    """Kills the one of two workers that runs the source. Their topics are compacted before."""
    group = stage.folder.name
    topic = f"{group}-lines"
    guarantee = {"exactly.once.source.support": "enabled", "consumer.isolation.level": "read_committed"} if exactly_once else {}
    source, sink = stage.folder / "source.txt", stage.folder / "sink.txt"
    source.touch()
    sink.touch()
    stage.cluster.create_topic(topic, partitions=4)
    ports = free_ports(2)
    workers = [
        stage.start_java(
            f"worker-{port}",
            "org.apache.kafka.connect.cli.ConnectDistributed",
            stage.write_settings(f"worker-{port}.properties", worker_settings(stage.kafka, group, port) | guarantee),
        )
        for port in ports
    ]
    connectors = f"http://127.0.0.1:{ports[1]}/connectors"

    def configure(name: str, kind: str, **settings: str) -> None:
        config = {"connector.class": f"{CONNECTORS}{kind}Connector", "tasks.max": "1", **settings}
        stage.wait_until(lambda: None if call("PUT", f"{connectors}/{name}/config", config) else "no response")

    def missing(lines: Sequence[str]) -> str | None:
        lost = absent(lines, set(sink.read_text().splitlines()))
        return lost and f"{lost}; {problems(connectors)}"

    def kill_source() -> None:
        port = call("GET", f"{connectors}/source/status")["tasks"][0]["worker_id"].rpartition(":")[2]
        workers.sort(key=lambda worker: worker.name != f"worker-{port}")
        workers[0].kill()

    support = {"exactly.once.support": "required" if exactly_once else "requested"}
    configure("source", "Source", file=str(source), topic=topic, **support)
    configure("sink", "Sink", file=str(sink), topics=topic)
    with source.open("a", buffering=1) as file:
        stage.feed(
            stage.lines,
            lambda line: print(line, file=file),
            missing,
            [
                lambda: stage.kill_leader(topic),
                stage.start_killed_node,
                lambda: stage.compact(f"{group}-(configs|offsets|status)"),
                kill_source,
                lambda: workers[0].start(),
            ],
        )
    if exactly_once:
        require_once(stage.lines, [value for _, value in stage.cluster.records(topic)])
        return f"{len(stage.lines)} lines went from the file to the topic, each once"
    repeated = len(sink.read_text().splitlines()) - len(stage.lines)
    return f"{len(stage.lines)} lines went from file to file, {repeated} again after a fault"


def worker_settings(servers: str, group: str, port: int) -> dict[str, object]:
    """Returns the settings of a worker. After a crash, the other worker takes over within seconds instead of minutes."""
    return {
        "bootstrap.servers": servers,
        "group.id": group,
        "listeners": f"http://127.0.0.1:{port}",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        "config.storage.topic": f"{group}-configs",
        "offset.storage.topic": f"{group}-offsets",
        "status.storage.topic": f"{group}-status",
        "offset.flush.interval.ms": 1000,
        "scheduled.rebalance.max.delay.ms": 3000,
        "consumer.session.timeout.ms": 10_000,
    }


def problems(connectors: str) -> str:
    """Describes the state of the connectors, with the errors of failed tasks."""
    states = []
    for name in ["source", "sink"]:
        status = call("GET", f"{connectors}/{name}/status")
        for part in [status["connector"], *status["tasks"]]:
            trace = part.get("trace", "").splitlines()
            causes = [line for line in trace if line.startswith("Caused by")]
            states.append(" ".join([name, part["state"], *(causes[-1:] or trace[:1])]))
    return ", ".join(states)
