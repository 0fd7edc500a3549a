"""Shell scripts that tests call, such as those of a Kafka distribution."""

import os
import shlex
from pathlib import Path

from harness import CACHE, ROOT, install

from runner.suite import KAFKA_VERSION

KAFKA_TOOLS = {
    "kafka-acls.sh": "org.apache.kafka.tools.AclCommand",
    "kafka-configs.sh": "kafka.admin.ConfigCommand",
    "kafka-run-class.sh": "",  # The caller names the class.
    "kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
}


def add_kafka_tools(folder: Path, version: str = KAFKA_VERSION) -> None:
    """Creates `kafka` in the folder, with `bin` and `libs` as in a Kafka distribution."""
    given = os.environ.get("HIGHWATER_KAFKA_LIB") if version == KAFKA_VERSION else None
    jars = Path(given or CACHE / f"suites/kafka-{version}").absolute()
    install(["env", f"HIGHWATER_KAFKA_LIB={jars}", f"HIGHWATER_KAFKA_VERSION={version}", ROOT / "tests/interop/kafka/fetch-jars.sh"], ROOT)
    class_path = f"{jars}/*"
    # The JVM starts with less CPU time without its optimizing compiler.
    java = f'java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp {shlex.quote(class_path)}:"$CLASSPATH"'
    for script, tool in KAFKA_TOOLS.items():
        write_script(folder / "kafka/bin" / script, f'{java} {tool} "$@"')
    (folder / "kafka/libs").unlink(missing_ok=True)
    (folder / "kafka/libs").symlink_to(jars)


def write_script(path: Path, command: str) -> None:
    """Writes an executable script that consists of one command."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\nexec {command}\n")
    path.chmod(0o755)
