"""New certificates reach running nodes through the links of the secret's volume, and the copier."""

import ssl
import tomllib
from pathlib import Path

from runner import readme
from runner.checks import expect, expect_equal, until
from runner.release import Release


def renewal_restarts_no_node(release: Release) -> None:
    before, old = release.processes(), _served()
    readme.follow("Renew certificates")
    expect(not set(old) & set(_written()), "a certificate was not renewed")
    until("all nodes serve their new certificates", lambda: _served() == _written())
    release.wait_until_healthy()
    expect_equal(release.processes(), before, "the nodes")
    release.expect_only_own_keys()


def _served() -> list[bytes]:
    return [
        ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((f"highwater-{number}.highwater", 7402)))
        for number in (1, 2, 3)
    ]


def _written() -> list[bytes]:
    files = [tomllib.loads(Path(f"highwater-secrets/node-{number}.toml").read_text()) for number in (1, 2, 3)]
    return [ssl.PEM_cert_to_DER_cert(file["tls"]["certificate"]) for file in files]
