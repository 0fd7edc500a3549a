"""Nodes that the tests share."""

import pytest
from nodes import dev


@pytest.fixture(scope="session")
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
