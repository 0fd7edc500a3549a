"""The examples of docs/build/http.md, in their order and in one shell."""

import re

import pytest
from harness import ROOT, debian_program

# Makes the shell end at an error status. A stream (-N) never ends, so it must answer and then last until curl's timeout.
STRICT_SHELL = """
set -euxo pipefail
curl() {
  if [ "$1" = -N ]; then
    [ "$(command curl --silent --max-time 3 --output /dev/null --write-out '%{http_code} %{exitcode}' "$@")" = '200 28' ]
  else
    command curl --silent --show-error --fail --write-out '\\n' "$@"
  fi
}
"""


def test_each_example_succeeds_as_typed(node, tmp_path):
    for tool in ["curl", "jq"]:
        if not debian_program(tool):
            pytest.skip(f"{tool} is not installed")
    examples = "".join(re.findall(r"```sh\n(.*?)```", (ROOT / "docs/build/http.md").read_text(), re.DOTALL))
    assert "127.0.0.1:7402" in examples
    script = STRICT_SHELL + examples.replace("127.0.0.1:7402", node.address("http"))
    printed = node.clients.start("examples", ["bash", "-c", script], output=tmp_path / "output", forks=True).finish()
    # The member of the group prints each value on its own line.
    assert {"paid", "shipped", "delivered"} <= set(printed.splitlines())
