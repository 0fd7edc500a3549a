"""The writer and the group member of README.md, with the commands around them."""

import re
import shutil

from harness import ROOT, install


def test_the_readmes_program_prints_both_records_and_commits_them(node, tmp_path):
    readme = (ROOT / "README.md").read_text()
    [(program, commands)] = re.findall(r"```python\n(.*?)```\s*```sh\n(.*?)```", readme, re.DOTALL)
    assert "127.0.0.1:7400" in program
    (tmp_path / "first.py").write_text(program.replace("127.0.0.1:7400", node.address("grpc")))
    # A copy, because test_examples.py may set up the original at the same time.
    for folder in ["examples/python", "proto"]:
        shutil.copytree(ROOT / folder, tmp_path / folder, ignore=shutil.ignore_patterns(".venv"))
    setup, run = commands.splitlines()
    install(["bash", "-c", setup], tmp_path)
    node.run("topic create first")
    node.run("produce first", input="hello, log\n")

    def printed():
        command = ["env", "-C", tmp_path, "bash", "-c", run]
        return node.clients.start("first", command, output=tmp_path / "output", forks=True).finish().splitlines()

    assert printed() == ["0 hello, log", "1 hello, gRPC"]
    assert printed() == ["2 hello, gRPC"]
