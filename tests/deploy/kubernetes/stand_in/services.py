"""Plays kube-proxy and the cloud's load balancers. The real controller decides which pods a service leads to."""

import ipaddress
import random
import socket
from contextlib import suppress
from functools import partial

from runner.checks import in_background
from stand_in import api, network
from stand_in.api import Mirror, Object

HOSTNAME = "external-dns.alpha.kubernetes.io/hostname"


class Services:
    def __init__(self) -> None:
        self._services = Mirror("/api/v1/services")
        self._slices = Mirror("/apis/discovery.k8s.io/v1/endpointslices")
        self._balancers: dict[str, str] = {}
        self._listening: set[tuple[str, int]] = set()

    def reconcile(self) -> None:
        for service in self._services.all():
            uid = service["metadata"]["uid"]
            if service["spec"]["type"] == "LoadBalancer" and uid not in self._balancers:
                self._balancers[uid] = str(ipaddress.ip_address(network.NAME_SERVER) + 1 + len(self._balancers))
                api.set_status("services", service, {"loadBalancer": {"ingress": [{"ip": self._balancers[uid]}]}})
            for address in self._addresses(service) - self._listening:
                self._listening.add(address)
                in_background(partial(self._accept, socket.create_server(address)))

    def names(self) -> dict[str, list[str]]:
        """Returns the addresses of SERVICE.NAMESPACE and POD.SERVICE.NAMESPACE."""
        names: dict[str, list[str]] = {}
        for service in self._services.all():
            name = "{name}.{namespace}".format(**service["metadata"])
            if service["spec"]["clusterIP"] != "None":
                names[name] = [service["spec"]["clusterIP"]]
                continue
            for endpoint in self._ready(service):
                names.setdefault(name, []).extend(endpoint["addresses"])
                names[f"{endpoint.get('hostname')}.{name}"] = endpoint["addresses"]
        return names

    def public_names(self) -> dict[str, list[str]]:
        return {
            service["metadata"]["annotations"][HOSTNAME]: [self._balancers[service["metadata"]["uid"]]]
            for service in self._services.all()
            if service["metadata"]["uid"] in self._balancers and HOSTNAME in service["metadata"].get("annotations", {})
        }

    def pods_behind(self, name: str) -> set[str]:
        service = self._services.find("default", name)
        return {endpoint["targetRef"]["name"] for endpoint in self._ready(service)} if service else set()

    def _addresses(self, service: Object) -> set[tuple[str, int]]:
        hosts = {service["spec"]["clusterIP"], self._balancers.get(service["metadata"]["uid"])} - {"None", None}
        return {
            (str(host), port["port"])
            for host in hosts
            for port in service["spec"]["ports"]
            if "selector" in service["spec"]
        }

    def _ready(self, service: Object) -> list[Object]:
        return [
            endpoint
            for part in self._slices.all()
            if any(owner["uid"] == service["metadata"]["uid"] for owner in part["metadata"].get("ownerReferences", []))
            for endpoint in part["endpoints"] or []
            if endpoint["conditions"]["ready"]
        ]

    def _accept(self, listener: socket.socket) -> None:
        while True:
            in_background(partial(self._forward, listener.accept()[0]))

    def _forward(self, client: socket.socket) -> None:
        address = client.getsockname()
        targets = [
            (endpoint["addresses"][0], port["targetPort"])
            for service in self._services.all()
            if address in self._addresses(service)
            for port in service["spec"]["ports"]
            if port["port"] == address[1]
            for endpoint in self._ready(service)
        ]
        with client, suppress(OSError):
            if targets:
                with socket.create_connection(random.choice(targets)) as server:
                    in_background(lambda: _copy(client, server))
                    _copy(server, client)


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)
