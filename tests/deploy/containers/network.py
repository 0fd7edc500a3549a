"""A bridge with a network namespace for each container. The tests' own namespace plays the host.

As with Docker Desktop, programs on the host have no route to the containers, and do not know their names. A client
there thus fails if a node sends it anywhere but to a published port.
"""

import os
from collections.abc import Iterable
from pathlib import Path

from harness import Failure
from published_port import PublishedPort
from shell import run

SUBNET = "172.18.0"
GATEWAY = f"{SUBNET}.1"
LOCAL_NAMES = "127.0.0.1 localhost\n::1 localhost\n"


def prepare_host(folder: Path) -> None:
    """Sets up the namespaces that tests/deploy/containers/run has created."""
    is_new_network = not run("ip", "link", "show", "up")
    if os.getpid() != 1 or not is_new_network:
        raise Failure("these tests change the network and the mounts: start them with tests/deploy/containers/run")
    for name, text in [("hosts", LOCAL_NAMES), ("resolv.conf", "nameserver 127.0.0.1\n")]:
        (folder / name).write_text(text)
        run("mount", "--bind", folder / name, f"/etc/{name}")
    ip(f"""
        link set lo up
        link add containers up type bridge
        address add {GATEWAY}/24 dev containers noprefixroute
        route add {SUBNET}.0/24 dev containers table 100
        rule add from {GATEWAY} table 100
    """)


def ip(commands: str, prefix: Iterable[str] = ()) -> None:
    run(*prefix, "ip", "-batch", "-", stdin=commands.strip())


class Network:
    """The network of one compose project. A file of hosts replaces the engine's DNS server."""

    def __init__(self, folder: Path) -> None:
        self.hosts = folder / "hosts"
        self.hosts.write_text(LOCAL_NAMES)
        self._folder = folder
        self._endpoints: dict[str, Endpoint] = {}
        self._next_number = 2

    def connect(self, name: str) -> "Endpoint":
        """Returns a namespace with a new address. An earlier one of this name is removed."""
        if name in self._endpoints:
            self._endpoints.pop(name).close()
        self._endpoints[name] = Endpoint(self._folder, self._next_number)
        self._next_number += 1
        self.hosts.write_text(LOCAL_NAMES + "".join(f"{each.address} {name}\n" for name, each in self._endpoints.items()))
        return self._endpoints[name]

    def sibling(self) -> list[str]:
        """Returns the words before a command that runs in this network, but with this machine's files."""
        with_names = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(self.hosts)]
        return [*self.connect("sibling").enter, *with_names]

    def close(self) -> None:
        while self._endpoints:
            self._endpoints.popitem()[1].close()


class Endpoint:
    """One container's network namespace, and its published ports."""

    def __init__(self, folder: Path, number: int) -> None:
        self.address = f"{SUBNET}.{number}"
        self._link = f"veth{number}"
        self._namespace = folder / f"network-{number}"
        self._published: list[PublishedPort] = []
        self.enter = ["nsenter", f"--net={self._namespace}"]
        self._namespace.touch()
        run("unshare", f"--net={self._namespace}", "true")
        # An address that is used again keeps its MAC address, so that no neighbour's ARP cache is stale.
        ip(f"link add {self._link} up master containers type veth "
           f"peer name eth0 address 02:00:00:00:00:{number:02x} netns {self._namespace}")
        ip(f"link set lo up\nlink set eth0 up\naddress add {self.address}/24 dev eth0", self.enter)

    def publish(self, port: int, host_address: str = "127.0.0.1", host_port: int = 0) -> int:
        """Returns the port on the host. By default, the kernel chooses it."""
        self._published.append(PublishedPort((host_address, host_port), GATEWAY, (self.address, port)))
        return self._published[-1].port

    def close(self) -> None:
        for published in self._published:
            published.close()
        ip(f"link delete {self._link}")
        run("umount", self._namespace)
