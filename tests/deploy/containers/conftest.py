"""The image and the projects of the tests. The containers of one test class run at a time, because their ports are fixed."""

from collections.abc import Iterator
from contextlib import closing

import pytest
from image import Image
from network import prepare_host
from project import Project


@pytest.fixture(scope="session")
def image(tmp_path_factory: pytest.TempPathFactory) -> Image:
    prepare_host(tmp_path_factory.mktemp("host"))
    return Image(tmp_path_factory.mktemp("image") / "files")


@pytest.fixture(scope="class")
def project(image: Image, tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[Project]:
    with closing(Project(tmp_path_factory.mktemp(request.node.name), image)) as project:
        yield project
