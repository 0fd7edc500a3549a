"""Python with plain generated stubs, for the tests of calls that the packages do not use."""

from pathlib import Path

from harness import ROOT, install, python_with


def python_with_stubs(folder: Path) -> list[object]:
    """Generates the stubs into a folder, and returns the command of a Python that imports them."""
    python, protos = python_with(ROOT / "clients/python/requirements-dev.txt"), ROOT / "proto"
    protoc = [python, "-m", "grpc_tools.protoc", f"--proto_path={protos}", "--python_out=.", "--grpc_python_out=."]
    install([*protoc, *protos.glob("highwater/v1/*.proto")], folder)
    return ["env", f"PYTHONPATH={folder}", python]
