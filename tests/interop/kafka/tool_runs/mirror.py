"""MirrorMaker 2: copies a topic from Apache Kafka to Highwater, together with the offsets of a consumer group."""

from collections.abc import Sequence

from harness import Failure, Program, free_ports

from .stage import Stage, absent, keyed

TOPIC, GROUP, PARTITIONS = "orders", "billing", 4
# Any id will do.
KAFKA_CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qg"
# Records that the group reads on Highwater, after it has read all others on Kafka.
LATE = [f"late line {number}" for number in range(100)]


def run(stage: Stage) -> str:
    """Kills MirrorMaker in between. Afterwards, the group moves from Kafka to Highwater, and continues with its next record."""
    kafka = start_kafka(stage)
    producer = stage.start_java(
        "producer", "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", kafka, "--topic", TOPIC,
        "--property", "parse.key=true", "--request-timeout-ms", 30_000, "--message-send-max-retries", 1000,
    )
    billing = consume(stage, "billing-on-kafka", kafka)
    mirror_maker = stage.start_java(
        "mirror-maker",
        "org.apache.kafka.connect.mirror.MirrorMaker",
        stage.write_settings("mirror-maker.properties", mirror_settings(kafka, stage.kafka)),
    )

    def missing(lines: Sequence[str]) -> str | None:
        return absent(lines, stage.latest(TOPIC))

    stage.feed(
        stage.lines,
        keyed(producer),
        missing,
        [
            lambda: stage.kill_leader(TOPIC),
            stage.start_killed_node,
            mirror_maker.kill,
            mirror_maker.start,
        ],
    )
    stage.wait_until(lambda: absent(stage.lines, set(printed(billing))))
    # The consumer commits its offsets when it ends.
    billing.stop()
    stage.wait_until(lambda: offsets_behind(stage))
    for line in LATE:
        keyed(producer)(line)
    stage.wait_until(lambda: missing(LATE))
    producer.finish()
    mirror_maker.stop()

    moved = consume(stage, "billing-on-highwater", stage.kafka, "--max-messages", len(LATE), "--timeout-ms", 60_000)
    moved.finish()
    received = printed(moved)
    if sorted(received) != sorted(LATE):
        old = [line for line in received if line not in LATE]
        raise Failure(f"on Highwater, the group received {len(received)} records instead of {len(LATE)}; old ones: {old[:3]}")
    return f"{len(stage.lines)} records were copied, and the group continued with the next one"


def start_kafka(stage: Stage) -> str:
    """Starts a broker of Apache Kafka with an empty topic. Returns its address."""
    address = start_broker(stage, {})
    create = ["--bootstrap-server", address, "--create", "--topic", TOPIC, "--partitions", PARTITIONS, "--replication-factor", 1]
    stage.start_java("kafka-topics", "org.apache.kafka.tools.TopicCommand", *create).finish()
    return address


def start_broker(stage: Stage, more: dict[str, object], listeners: str = "", format_options: Sequence[str] = ()) -> str:
    """Returns the address of its listener without TLS."""
    port, controller_port = free_ports(2)
    address = f"127.0.0.1:{port}"
    settings = stage.write_settings("kafka.properties", {
        "process.roles": "broker,controller",
        "node.id": 1,
        "controller.quorum.voters": f"1@127.0.0.1:{controller_port}",
        "listeners": f"PLAINTEXT://{address},CONTROLLER://127.0.0.1:{controller_port}{listeners}",
        "controller.listener.names": "CONTROLLER",
        "log.dirs": stage.folder / "kafka-data",
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
    } | more)
    stage.start_java("kafka-format", "kafka.tools.StorageTool", "format", "-t", KAFKA_CLUSTER_ID, "-c", settings, *format_options).finish()
    stage.start_java("kafka", "kafka.Kafka", settings)
    return address


def mirror_settings(kafka: str, highwater: str) -> dict[str, object]:
    """Returns the settings from docs/switch/move-details.md, but with intervals of seconds instead of minutes."""
    return {
        "clusters": "kafka, highwater",
        "kafka.bootstrap.servers": kafka,
        "highwater.bootstrap.servers": highwater,
        "kafka->highwater.enabled": "true",
        "topics": TOPIC,
        "groups": GROUP,
        "replication.factor": 3,
        # The only topic that MirrorMaker creates on Kafka, which has a single broker here.
        "offset-syncs.topic.replication.factor": 1,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "sync.group.offsets.enabled": "true",
        "emit.heartbeats.enabled": "false",
        "kafka.consumer.isolation.level": "read_committed",
        "sync.topic.acls.enabled": "false",
        "highwater.producer.max.request.size": 16 << 20,
        "refresh.topics.interval.seconds": 5,
        "refresh.groups.interval.seconds": 5,
        "emit.checkpoints.interval.seconds": 2,
        "sync.group.offsets.interval.seconds": 2,
        "highwater.offset.flush.interval.ms": 1000,
    }


def consume(stage: Stage, name: str, servers: str, *options: object) -> Program:
    """Starts a member of the group. If the group has no offset for a partition, it starts at the first record."""
    arguments = ["--bootstrap-server", servers, "--topic", TOPIC, "--group", GROUP, "--from-beginning", *options]
    output = stage.folder / f"{name}.records"
    return stage.start_java(name, "org.apache.kafka.tools.consumer.ConsoleConsumer", *arguments, output=output)


def printed(consumer: Program) -> list[str]:
    """Returns the records that a consumer has printed."""
    return consumer.output.read_text().splitlines()


def offsets_behind(stage: Stage) -> str | None:
    """Describes partitions for which MirrorMaker has not yet copied the group's last offset."""
    committed = stage.cluster.committed_offsets(GROUP)
    behind = [partition for partition, (offset, end) in committed.items() if offset is None or offset != end]
    if len(committed) == PARTITIONS and not behind:
        return None
    return f"the group's offsets on Highwater are not those of Kafka: partition -> (committed, end) is {committed}"
