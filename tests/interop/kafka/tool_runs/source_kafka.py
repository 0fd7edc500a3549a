"""The Kafka from which `move` copies: one broker with access rules, and a listener with TLS and SCRAM."""

from collections.abc import Callable

from harness import free_ports

from .mirror import start_broker
from .stage import Stage, maven_jars

USER, PASSWORD = "mover", "secret"
# Takes settings and a further listener. Returns the address of the listener without a login.
Start = Callable[[Stage, dict[str, object], str], str]


def start_kafka(stage: Stage, start: Start) -> tuple[str, list[object]]:
    """Returns the address without a login, and the command's options for the one with it."""
    [port] = free_ports(1)
    key, certificate, store, password = (stage.folder / name for name in ["key.pem", "ca.pem", "keys.p12", "password"])
    stage.start("openssl", [
        "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate, "-subj", "/CN=kafka",
        "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE",
    ]).finish()
    export = ["openssl", "pkcs12", "-export", "-inkey", key, "-in", certificate, "-out", store, "-passout", f"pass:{PASSWORD}"]
    stage.start("openssl", export).finish()
    password.write_text(f"{PASSWORD}\n")
    address = start(stage, {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
        "ssl.keystore.type": "PKCS12",
        "ssl.keystore.location": store,
        "ssl.keystore.password": PASSWORD,
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
        "super.users": f"User:ANONYMOUS;User:{USER}",
        "log.retention.hours": 720,
        "log.cleaner.backoff.ms": 200,
        "group.initial.rebalance.delay.ms": 0,
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
        "offsets.topic.num.partitions": 2,
        "transaction.state.log.num.partitions": 2,
    }, f",SASL_SSL://127.0.0.1:{port}")
    return address, ["--from", f"127.0.0.1:{port}", "--ca", certificate, "--sasl=scram-sha-512", "--user", USER, "--password-file", password]


def current(stage: Stage, settings: dict[str, object], listener: str) -> str:
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    return start_broker(stage, settings | authorizer, listener, ["--add-scram", f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]"])


def oldest(stage: Stage, settings: dict[str, object], listener: str) -> str:
    """The oldest version that the command supports needs ZooKeeper, and has no ids for topics."""
    (port, zookeeper_port), jars = free_ports(2), maven_jars("oldest-kafka", "jars")
    address, zookeeper = f"127.0.0.1:{port}", f"127.0.0.1:{zookeeper_port}"
    zookeeper_settings = stage.write_settings("zookeeper.properties", {
        "dataDir": stage.folder / "zookeeper-data",
        "clientPortAddress": "127.0.0.1",
        "clientPort": zookeeper_port,
        "admin.enableServer": "false",
    })
    stage.start_java("zookeeper", "org.apache.zookeeper.server.ZooKeeperServerMain", zookeeper_settings, jars=jars)
    user = ["--entity-type=users", "--entity-name", USER, "--add-config", f"SCRAM-SHA-512=[password={PASSWORD}]"]
    stage.start_java("kafka-user", "kafka.admin.ConfigCommand", "--zookeeper", zookeeper, "--alter", *user, jars=jars).finish()
    stage.start_java("kafka", "kafka.Kafka", stage.write_settings("kafka.properties", settings | {
        "zookeeper.connect": zookeeper,
        "listeners": f"PLAINTEXT://{address}{listener}",
        "log.dirs": stage.folder / "kafka-data",
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
    }), jars=jars)
    return address
