"""The private network: a bridge for the pods, and one machine outside that reaches only the load balancers."""

import ipaddress
import itertools
import os
from pathlib import Path

from runner.checks import expect, output

BRIDGE = "10.244.0.1"
SERVICES = "10.96.0.0/16"
LOAD_BALANCERS = "192.0.2.0/24"
# The name server has an address that the pods and the outside both reach.
NAME_SERVER = "192.0.2.1"
OUTSIDE = "198.51.100.2"
RUN_OUTSIDE = ["nsenter", "--net=/run/netns/outside"]

_pod_numbers = itertools.count(2)


def create() -> None:
    expect(os.getpid() == 1, "the network may only be changed inside private namespaces")
    resolver = Path("/etc/resolv.conf").resolve()
    output("mount", "--no-mtab", "--types", "tmpfs", "none", "/run")
    if resolver.is_relative_to("/run"):  # As with systemd-resolved.
        resolver.parent.mkdir(parents=True, exist_ok=True)
        resolver.touch()
    Path("/run/test-resolv.conf").write_text(resolv_conf("default"))
    output("mount", "--bind", "/run/test-resolv.conf", resolver)
    _ip(
        None,
        "link set lo up",
        "link add pods type bridge",
        "link set pods address 02:00:00:00:00:01",
        f"address add {BRIDGE}/16 dev pods",
        "link set pods up",
        f"route add local {SERVICES} dev lo",
        f"route add local {LOAD_BALANCERS} dev lo",
        "netns add outside",
        "link add outside type veth peer name eth0 netns outside",
        "address add 198.51.100.1/24 dev outside",
        "link set outside up",
    )
    _ip(
        "outside",
        f"address add {OUTSIDE}/24 dev eth0",
        "link set eth0 up",
        f"route add {LOAD_BALANCERS} via 198.51.100.1",
    )


def resolv_conf(namespace: str) -> str:
    search = f"{namespace}.svc.cluster.local svc.cluster.local cluster.local"
    return f"nameserver {NAME_SERVER}\nsearch {search}\noptions ndots:5\n"


class PodNetwork:
    """The network namespace of one pod. No address is ever used twice."""

    def __init__(self) -> None:
        number = next(_pod_numbers)
        self.name = f"pod{number}"
        self.address = str(ipaddress.ip_address(BRIDGE) + number)
        self.path = f"/run/netns/{self.name}"
        _ip(
            None,
            f"netns add {self.name}",
            f"link add {self.name} type veth peer name eth0 netns {self.name}",
            f"link set {self.name} master pods up",
        )
        _ip(
            self.name,
            "link set lo up",
            f"address add {self.address}/16 dev eth0",
            "link set eth0 up",
            f"route add default via {BRIDGE}",
        )

    def remove(self) -> None:
        _ip(None, f"link delete {self.name}", f"netns delete {self.name}")


def _ip(namespace: str | None, *commands: str) -> None:
    output("ip", *(["-netns", namespace] if namespace else []), "-batch", "-", stdin="\n".join(commands) + "\n")
