"""Nodes that all files of this folder share. Each test works in a virtual host of its own, and leaves the nodes running."""

import itertools
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest
from harness import Cluster, DevCluster

from rabbitmq.brokers import confirming, connection, management, path

HOST_NUMBERS = itertools.count(1)


@pytest.fixture(scope="package")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A node without logins."""
    with DevCluster(tmp_path_factory.mktemp("broker")) as running:
        yield running


@pytest.fixture(scope="package")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A node with TLS and logins."""
    with DevCluster(tmp_path_factory.mktemp("guarded"), 1, "--secure") as running:
        yield running


@pytest.fixture(scope="package")
def trio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes without logins. A test that kills one starts it again, and waits until the cluster is healthy."""
    with Cluster(tmp_path_factory.mktemp("trio"), 3, {"http.api": "true", "groups.shards": 2}) as running:
        yield running


@pytest.fixture
def new_host() -> Callable[[Cluster], str]:
    """Creates virtual hosts, and returns their names."""
    def create(nodes: Cluster) -> str:
        name = f"host-{next(HOST_NUMBERS)}"
        management(nodes).put(path("vhosts", name))
        return name

    return create


@pytest.fixture
def host(broker: Cluster, new_host: Callable[[Cluster], str]) -> str:
    return new_host(broker)


@pytest.fixture
def connect() -> Iterator[Callable[..., Any]]:
    """Like `connection`, for connections that stay open until the test ends."""
    with ExitStack() as opened:
        yield lambda *arguments, **options: opened.enter_context(connection(*arguments, **options))


@pytest.fixture
def channel(broker: Cluster, host: str, connect: Callable[..., Any]) -> Any:
    return confirming(connect(broker, host))
