"""The image by itself."""

import os
from pathlib import Path

import pytest
from container import Mount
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


@pytest.mark.parametrize(("user", "mounts"), [("1000:1000", []), ("1000680000:0", []), ("", [Mount(None, "/var/lib/highwater")])])
def test_the_node_runs_as_any_user_and_on_a_tmpfs(project: Project, user: str, mounts: list[Mount]) -> None:
    node = project.start("node", environment={"HIGHWATER_STANDALONE": "true"}, user=user, mounts=mounts)
    node.wait_until_healthy()
    node.exec("highwater", "topic", "create", "first")


@pytest.mark.parametrize("mode", [0o700, 0o755])
def test_a_folder_of_root_is_refused_with_both_users(project: Project, mode: int) -> None:
    folder = project.folder / "of-root"
    folder.mkdir(mode)
    node = project.start("node", environment={"HIGHWATER_STANDALONE": "true"}, mounts=[Mount(folder, "/var/lib/highwater")])
    assert node.wait() == 1
    said = node.log.read_text()
    assert f"runs as user 65532, and /var/lib/highwater belongs to 0:0 with mode 0{mode:o}" in said and " :" not in said, said


def test_the_tour_and_dev_need_no_options(project: Project) -> None:
    tour = project.start("tour", command=["tour"], is_read_only=False)
    assert tour.wait() == 0, tour.log.read_text()
    project.start("dev", command=["dev"]).wait_until_healthy()
    project.start("three", command=["dev", "--nodes", "3"]).wait_until_healthy()


def test_a_binary_that_needs_libraries_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Failure, match="needs shared libraries"):
        run(ROOT / "deploy/image-files", "/bin/sh", tmp_path / "files")
