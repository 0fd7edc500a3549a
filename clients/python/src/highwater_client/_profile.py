"""Finds the addresses, certificates and login of a cluster, as the command line does."""

import base64
import os
import stat
import time
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc

from ._errors import InvalidProfile

_PORT = 7400
_TEXTS = ("ca", "certificate", "key", "user", "password", "token_file")
# An identity provider replaces the file long before its token expires.
_TOKEN_REUSE_SECONDS = 1


@dataclass
class Profile:
    servers: list[str]
    credentials: grpc.ChannelCredentials | None = None
    _authorization: str = field(default="", repr=False)
    _token_file: Path | None = None
    _token_read_at: float = 0

    @staticmethod
    def find(servers: str | Sequence[str] | None, path: str | os.PathLike[str] | None) -> Profile:
        path = path or os.environ.get("HIGHWATER_PROFILE")
        try:
            profile = _read(Path(path)) if path else Profile(["127.0.0.1"])
        except (OSError, ValueError) as error:
            raise InvalidProfile(f"cannot use the profile {path}: {error}") from None
        given = servers or os.environ.get("HIGHWATER_SERVER") or profile.servers
        names = [name.strip() for name in (given.split(",") if isinstance(given, str) else given) if name.strip()]
        if not names or any("://" in name for name in names):
            raise ValueError("give the servers as HOST:PORT, without a scheme; TLS comes from a profile")
        profile.servers = [name if ":" in name and not name.endswith("]") else f"{name}:{_PORT}" for name in names]
        return profile

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Returns the headers of a call. If the token file cannot be read, they have the last token."""
        if self._token_file and time.monotonic() > self._token_read_at + _TOKEN_REUSE_SECONDS:
            self._token_read_at = time.monotonic()
            try:
                self._authorization = _bearer(self._token_file)
            except (OSError, ValueError):
                pass
        return (("authorization", self._authorization),) if self._authorization else ()


def _read(path: Path) -> Profile:
    text = path.read_text(encoding="utf-8-sig")
    table = tomllib.loads(text)
    _check(table)
    if "password" in table or "PRIVATE KEY-----" in text:
        _check_secret(path)
    profile = Profile(table["servers"])
    if "ca" in table:
        ca, key, certificate = (_pem(table.get(name), path.parent) for name in ("ca", "key", "certificate"))
        profile.credentials = grpc.ssl_channel_credentials(ca, key, certificate)
    if "user" in table:
        profile._authorization = "Basic " + base64.b64encode(f"{table['user']}:{table['password']}".encode()).decode()
    if "token_file" in table:
        profile._token_file = path.parent.absolute() / table["token_file"]
        profile._authorization = _bearer(profile._token_file)
    return profile


def _check(table: dict[str, Any]) -> None:
    for name, value in table.items():
        if name != "servers" and name not in _TEXTS:
            raise ValueError(f"{name} is unknown; there are servers, {', '.join(_TEXTS)}")
        if name != "servers" and not isinstance(value, str):
            raise ValueError(f"{name} has the wrong type")
    servers = table.get("servers")
    if not servers or not isinstance(servers, list) or not all(isinstance(server, str) for server in servers):
        raise ValueError("servers takes a list of host:port")
    for name, needed in ("certificate", "key"), ("key", "certificate"), ("key", "ca"), ("user", "password"), ("password", "user"):
        if name in table and needed not in table:
            raise ValueError(f"it has {name}, but no {needed}")
    if "password" in table and "token_file" in table:
        raise ValueError("it has both a password and a token_file")


def _check_secret(path: Path) -> None:
    if os.name == "posix" and path.stat().st_mode & stat.S_IROTH:
        raise ValueError(f"every user of this machine can read the secret in {path}: run `chmod o-r` on it")


def _pem(value: str | None, folder: Path) -> bytes | None:
    if value is None or "-----BEGIN" in value:
        return None if value is None else value.encode()
    text = (folder / value).read_bytes()
    if b"PRIVATE KEY-----" in text:
        _check_secret(folder / value)
    if b"-----BEGIN" not in text:
        raise ValueError(f"{value} is not in the PEM format")
    return text


def _bearer(path: Path) -> str:
    token = path.read_text(encoding="utf-8-sig").strip()
    if not (token and token.isascii() and token.isprintable()):
        raise ValueError(f"{path} contains no login token")
    return f"Bearer {token}"
