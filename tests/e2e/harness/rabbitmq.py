"""A real RabbitMQ on 127.0.0.1 with its management API, to compare with and to move from."""

import os
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self

from .installation import installed
from .ports import free_ports
from .program import Programs
from .waiting import wait_for

VERSION = "4.2"
# Idle schedulers do not spin, because RabbitMQ shares the cores with nodes and clients.
ERLANG_FLAGS = "-noinput +sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}"


def installation() -> Path:
    """Returns the folder with the programs: that of the `rabbitmq-server` in PATH, or else of conda-forge's package."""
    if found := shutil.which("rabbitmq-server"):
        return Path(found).parent
    return installed(f"rabbitmq-{VERSION}", [], lambda folder: [
        ["micromamba", "create", "-y", "-p", folder / "packages", "-c", "conda-forge", f"rabbitmq-server={VERSION}"],
    ]) / "packages/bin"


class RabbitMq:
    """One node with the user `guest`. It runs during a `with` block."""

    def __init__(
        self, folder: Path, ports: Sequence[int] = (), plugins: Sequence[str] = (), settings: Mapping[str, object] = {},
        advanced: Mapping[str, int] = {},
    ) -> None:
        """`ports` are those of AMQP and of the management API. `advanced` has settings that rabbitmq.conf has no name for."""
        folder.mkdir(parents=True, exist_ok=True)
        self.amqp_port, self.http_port = ports or free_ports(2)
        names_port, nodes_port = free_ports(2)
        (folder / "plugins").write_text(f"[{','.join(['rabbitmq_management', *plugins])}].")
        (folder / "rabbitmq.conf").write_text(
            f"listeners.tcp.1 = 127.0.0.1:{self.amqp_port}\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {self.http_port}\n"
            + "".join(f"{name} = {value}\n" for name, value in settings.items())
        )
        # `rabbitmqctl` needs these too.
        self.environment = {
            "PATH": f"{installation()}:{os.environ['PATH']}", "HOME": str(folder),
            "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": str(names_port),
            "RABBITMQ_NODENAME": "rabbit@localhost", "RABBITMQ_DIST_PORT": str(nodes_port),
            "RABBITMQ_CONFIG_FILE": f"{folder}/rabbitmq.conf", "RABBITMQ_ENABLED_PLUGINS_FILE": f"{folder}/plugins",
            "RABBITMQ_MNESIA_BASE": f"{folder}/data", "RABBITMQ_LOG_BASE": str(folder),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": ERLANG_FLAGS + "".join(f" -rabbit {name} {value}" for name, value in advanced.items()),
            # Otherwise, the script starts Erlang in a process group of its own, which `kill` would miss.
            "RUNNING_UNDER_SYSTEMD": "true",
        }
        self._programs = Programs(folder)

    def start(self) -> None:
        # Erlang would start its name server as a daemon that outlives the test.
        self._programs.start("epmd", ["epmd"], environment=self.environment)
        server = self._programs.start("rabbitmq", ["rabbitmq-server"], environment=self.environment, forks=True)
        wait_for("RabbitMQ has started", lambda: "completed with" in server.printed(), watching=self._programs)

    def kill(self) -> None:
        self._programs.kill()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
