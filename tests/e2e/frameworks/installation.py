"""Installs the pinned frameworks outside the checkout, and returns the commands that run programs with them."""

from collections.abc import Callable
from pathlib import Path

from harness import ROOT, install, installed, python_with

CLIENTS = Path(__file__).resolve().parent / "clients"
JAVAC = ["javac", "-Xlint:all", "-Werror", "-proc:none"]
# The JVM starts with less CPU time without its optimizing compiler.
JAVA = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]


def python(*arguments: object) -> list[object]:
    """Returns the command for a Python that has the packages of requirements.txt."""
    return [python_with(CLIENTS / "requirements.txt"), *arguments]


def node(script: str) -> list[object]:
    """Returns the command for a script that needs the packages of package.json."""
    folder = installed("frameworks/node", [CLIENTS / "package.json", CLIENTS / script], lambda _: [
        ["npm", "install", "--ignore-scripts", "--no-audit"],
    ])
    return ["node", folder / script]


def java(main_class: str) -> list[object]:
    """Compiles a class that needs the jars of pom.xml, and returns its command. Every warning of the compiler is an error."""
    source = f"{main_class}.java"
    folder = installed("frameworks/java", [CLIENTS / "pom.xml", CLIENTS / source], lambda _: [
        ["mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies", "-DoutputDirectory=lib"],
        [*JAVAC, "-cp", "lib/*", source],
    ])
    return [*JAVA, "-cp", f"{folder}:{folder}/lib/*", main_class]


def kafka_java(main_class: str) -> list[object]:
    """Compiles a class that needs Kafka's client, and returns its command."""
    jars = Path(install([ROOT / "tests/interop/kafka/fetch-jars.sh"], ROOT).splitlines()[-1])
    source, client = f"{main_class}.java", next(jars.glob("kafka-clients-*.jar"))
    folder = installed(f"frameworks/{client.stem}", [CLIENTS / source], lambda _: [[*JAVAC, "-cp", client, source]])
    logging = f"-Dlog4j2.configurationFile={ROOT}/tests/interop/kafka/tool_runs/log4j2.properties"
    return [*JAVA, logging, "-cp", f"{folder}:{jars}/*", main_class]


def go(source: str) -> list[object]:
    """Vets and compiles a program with the modules that the benchmarks pin, and returns its command."""
    files = [ROOT / "benches/load/go.mod", ROOT / "benches/load/go.sum", CLIENTS / source]
    folder = installed("frameworks/go", files, lambda _: [["go", "vet"], ["go", "build", "-buildvcs=false", "-o", "client"]])
    return [folder / "client"]


# The tools that each producer needs, and its command. Its topic has the same name.
PRODUCERS: dict[str, tuple[list[str], Callable[[], list[object]]]] = {
    "librdkafka": ([], lambda: python(CLIENTS / "librdkafka_producer.py")),
    "java": (["java", "javac", "mvn"], lambda: kafka_java("JavaProducer")),
    "franz-go": (["go"], lambda: go("franz_producer.go")),
}
