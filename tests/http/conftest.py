"""Nodes and the browser that the tests share."""

import tomllib

import pytest
from browser import CHROMIUM, Console, chromium
from nodes import dev


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with dev(tmp_path_factory.mktemp("node")) as running:
        yield running


@pytest.fixture
def api(node):
    return node.api()


@pytest.fixture
def topic(api, request):
    """The path of a new topic with three partitions."""
    api.post("/topics", name=request.node.name, partitions=3)
    return f"/topics/{request.node.name}"


@pytest.fixture
def queue(api, request):
    """The path of a new queue. That of its dead letters ends with `.dead`."""
    api.post("/queues", name=request.node.name, dead_letter_queue=f"{request.node.name}.dead")
    return f"/queues/{request.node.name}"


@pytest.fixture(scope="module")
def secure(tmp_path_factory):
    with dev(tmp_path_factory.mktemp("secure"), "--secure") as node:
        yield node


@pytest.fixture(scope="module")
def admin(secure):
    profile = tomllib.loads((secure.data / "secrets/admin.toml").read_text())
    identity = secure.data / "admin.pem"
    identity.write_text(profile["certificate"] + profile["key"])
    return secure.api(scheme="https", verify=str(secure.data / "secrets/ca.pem"), cert=str(identity))


@pytest.fixture(scope="session")
def browser():
    if not CHROMIUM:
        pytest.skip("chromium is not installed")
    with chromium() as running:
        yield running


@pytest.fixture
def console_of(browser):
    """Opens consoles. The test fails if one of them logs an error."""
    consoles = []
    yield lambda nodes: consoles.append(Console(browser, nodes)) or consoles[-1]
    for console in consoles:
        errors = list(console.errors)
        console.page.context.close()
        assert errors == []


@pytest.fixture
def console(console_of, node):
    return console_of(node)
