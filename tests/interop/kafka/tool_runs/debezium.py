"""Debezium copies the changes of a PostgreSQL table to a compacted topic. After a pass, the topic must equal the table."""

import json
import os
import subprocess
import tempfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import Failure, free_ports, install

from .connect import worker_settings
from .stage import HERE, Stage, call, maven_jars

TOPIC = "shop.public.customers"
ROWS = 200
JSON = "org.apache.kafka.connect.json.JsonConverter"


def run(stage: Stage) -> str:
    """Kills a node and the worker. The worker then continues from its compacted topics."""
    plugins = maven_jars("debezium", "plugins/debezium").parent
    database_port, port = free_ports(2)
    with postgres(stage, database_port) as sql:
        sql("CREATE TABLE customers (id integer PRIMARY KEY, address text); INSERT INTO customers VALUES (-1, 'from the snapshot')")
        settings = worker_settings(stage.kafka, "debezium", port) | {"plugin.path": plugins}
        main_class = "org.apache.kafka.connect.cli.ConnectDistributed"
        worker = stage.start_java("worker", main_class, stage.write_settings("worker.properties", settings))
        url = f"http://127.0.0.1:{port}/connectors/shop/config"
        stage.wait_until(lambda: None if call("PUT", url, connector_settings(database_port)) else "no response")

        def change(line: str) -> None:
            kind, row = divmod(zlib.crc32(line.encode()), ROWS)
            upsert = f"INSERT INTO customers VALUES ({row}, '{line}') ON CONFLICT (id) DO UPDATE SET address = excluded.address"
            sql(upsert if kind % 4 else f"DELETE FROM customers WHERE id = {row}")

        def difference(records: list[tuple[str, str]]) -> str | None:
            rows = sorted(sql("SELECT * FROM customers").splitlines())
            events = [json.loads(value)["after"] for _, value in records if value]
            found = sorted(f"{event['id']}|{event['address']}" if event else "a deletion" for event in events)
            return None if found == rows else f"{len(found)} values for {len(rows)} rows, differing in {set(found) ^ set(rows)}"

        stage.feed(stage.lines, change, lambda _: difference(list(stage.latest(TOPIC).items())), [
            lambda: stage.kill_leader(TOPIC),
            lambda: stage.compact(f"{TOPIC}|debezium-.*"),
            stage.start_killed_node,
            worker.kill,
            worker.start,
        ])
        stage.compact(TOPIC)
        records = stage.cluster.records(TOPIC)
        if problem := difference(records):
            raise Failure(f"after the pass: {problem}")
    tombstones = sum(not value for _, value in records)
    return f"{len(stage.lines)} changes left one record for each of {len(records) - tombstones} rows, and {tombstones} tombstones"


def connector_settings(database_port: int) -> dict[str, object]:
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "database.hostname": "127.0.0.1",
        "database.port": database_port,
        "database.user": "postgres",
        "database.dbname": "postgres",
        "topic.prefix": "shop",
        "topic.creation.default.partitions": 3,
        "topic.creation.default.replication.factor": 3,
        "topic.creation.default.cleanup.policy": "compact",
        "key.converter": JSON,
        "value.converter": JSON,
        "value.converter.schemas.enable": False,
    }


@contextmanager
def postgres(stage: Stage, port: int) -> Iterator[Callable[[str], str]]:
    """Runs a new database, and provides a function that executes statements."""
    programs = Path(install(["pg_config", "--bindir"], HERE))

    def sql(statements: str) -> str:
        command = [str(programs / "psql"), "-XAt", f"postgresql://postgres@127.0.0.1:{port}", "-c", statements]
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode != 0:
            raise Failure(done.stderr.strip())
        return done.stdout

    # PostgreSQL does not run as root, and another user cannot enter the run's folder.
    user = ["setpriv", "--reuid=nobody"] if os.geteuid() == 0 else []
    with tempfile.TemporaryDirectory() as data:
        if user:
            install(["chown", "nobody", data], HERE)
        install([*user, programs / "initdb", "--username=postgres", "--auth=trust", "--no-sync", data], Path(data))
        options = ["-D", data, "-k", data, "-h", "127.0.0.1", "-p", port, "--wal_level=logical"]
        server = stage.start("postgres", [*user, programs / "postgres", *options])
        try:
            stage.wait_until(lambda: None if sql("SELECT 1") else "no response")
            yield sql
        finally:
            subprocess.run([*user, programs / "pg_ctl", "stop", "--mode=immediate", "-D", data], capture_output=True)
            server.kill()
