"""The image by itself."""

import os
from pathlib import Path

import pytest
from harness import ROOT, Failure
from project import Project
from shell import run


def test_a_bare_start_names_the_variable(project: Project) -> None:
    container = project.start("bare")
    assert container.wait() == 2
    assert "HIGHWATER_STANDALONE=true" in container.log.read_text()


def test_the_node_is_process_1_without_privileges_and_on_the_path(project: Project) -> None:
    node = project.start("node", environment={"HIGHWATER_STANDALONE": "true"})
    node.wait_until_healthy()
    status = {name: values for name, *values in map(str.split, (node.process / "status").read_text().splitlines())}
    assert (status["NSpid:"][-1], set(status["Uid:"]), int(status["CapPrm:"][0], 16)) == ("1", {"65532"}, 0)
    assert os.statvfs(node.process / "root").f_flag & os.ST_RDONLY
    assert node.exec("highwater", "--version") == node.exec("/highwater", "--version")


def test_a_binary_that_needs_libraries_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Failure, match="needs shared libraries"):
        run(ROOT / "deploy/image-files", "/bin/sh", tmp_path / "files")
