"""The writer and the group member of README.md, with the commands around them."""

import os
import re
import shutil
import signal

from harness import ROOT, install, wait_for


def test_the_readmes_program_prints_both_records_and_repeats_neither(node, tmp_path):
    readme = (ROOT / "README.md").read_text()
    [(program, commands)] = re.findall(r"```python\n(.*?)```\s*```sh\n(.*?)```", readme, re.DOTALL)
    assert "127.0.0.1:7400" in program
    (tmp_path / "first.py").write_text(program.replace("127.0.0.1:7400", node.address("grpc")))
    # A copy, because test_examples.py may set up the original at the same time.
    for folder in ["examples/python", "clients/python"]:
        shutil.copytree(ROOT / folder, tmp_path / folder, ignore=shutil.ignore_patterns(".venv"))
    setup, run = commands.splitlines()
    install(["bash", "-c", setup], tmp_path)
    node.run("topic create first")
    node.run("produce first", input="hello, log\n")

    def printed_until_ctrl_c():
        first = node.clients.start("first", ["env", "-C", tmp_path, "bash", "-c", f"exec {run}"], output=tmp_path / "output")
        wait_for("it prints its own record", lambda: "Python" in first.printed(), watching=node)
        os.kill(first.pid, signal.SIGINT)
        return first.finish().splitlines()

    assert printed_until_ctrl_c() == ["0 b'hello, log'", "1 b'hello, Python'"]
    assert printed_until_ctrl_c() == ["2 b'hello, Python'"]
