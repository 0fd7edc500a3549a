"""The readiness or liveness probe of a running container."""

import http.client
import time
from contextlib import closing

from stand_in.api import UNVERIFIED, Object


class Probe:
    def __init__(self, container: Object, kind: str, address: str) -> None:
        self._spec: Object | None = container.get(kind)
        self._ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        self._address = address
        self._due = 0.0
        self._failures = 0
        # A container is alive, but not ready, until its probes say otherwise.
        self._is_passing = self._spec is None or kind == "livenessProbe"

    def passes(self) -> bool:
        """Probes if that is due, and returns the current verdict."""
        if self._spec and time.monotonic() >= self._due:
            self._due = time.monotonic() + self._spec["periodSeconds"]
            self._failures = 0 if self._get(self._spec["httpGet"], self._spec["timeoutSeconds"]) else self._failures + 1
            self._is_passing = self._failures == 0 or (
                self._is_passing and self._failures < self._spec["failureThreshold"]
            )
        return self._is_passing

    def _get(self, target: Object, seconds: int) -> bool:
        port = self._ports.get(target["port"], target["port"])
        connection = (
            http.client.HTTPSConnection(self._address, port, timeout=seconds, context=UNVERIFIED)
            if target["scheme"] == "HTTPS"
            else http.client.HTTPConnection(self._address, port, timeout=seconds)
        )
        try:
            with closing(connection):
                connection.request("GET", target["path"])
                return connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False
