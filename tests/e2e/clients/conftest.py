"""The clients and the nodes of the scenarios."""

import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from harness import Cluster, skipped

from clients.driver import CLIENTS, Driver, command_of, missing_tool


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """In a quick run, only the blocking client of Python plays all scenarios. It runs on the client for asyncio."""
    for item in items:
        client = item.callspec.params.get("client") if hasattr(item, "callspec") else None
        if client in CLIENTS and client != "python" and not item.get_closest_marker("quick"):
            item.add_marker("full")


@pytest.fixture(params=CLIENTS)
def client(request: pytest.FixtureRequest) -> str:
    if tool := missing_tool(request.param):
        pytest.skip(f"{tool} is not installed")
    return str(request.param)


@pytest.fixture
def all_clients(record_property: Callable[[str, object], None]) -> list[str]:
    """For a scenario that takes long, and which all clients therefore play at once."""
    for client in filter(missing_tool, CLIENTS):
        record_property("skipped", skipped(f"the client {client}", f"{missing_tool(client)} is not installed"))
    return [client for client in CLIENTS if not missing_tool(client) and command_of(client)]


@pytest.fixture
def packages(all_clients: list[str]) -> list[str]:
    """Like `all_clients`, for what the Rust client does in its own way."""
    return [client for client in all_clients if client != "rust"]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster"), 3, {"groups.initial_rebalance_delay": "0s"}) as running:
        yield running


@pytest.fixture
def name(request: pytest.FixtureRequest) -> str:
    """For a topic, group or queue that no other test has."""
    return re.sub(r"\W+", "-", request.node.name).strip("-")[-100:]


@pytest.fixture
def drive() -> Iterator[Callable[..., Driver]]:
    """Starts drivers, and kills them at the end of the test."""
    started = []

    def start(*arguments: Any, **options: Any) -> Driver:
        started.append(Driver(*arguments, **options))
        return started[-1]

    yield start
    for driver in started:
        driver.kill()
