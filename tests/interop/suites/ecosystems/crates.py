"""Gets the source of a crate through Cargo."""

import json
import shutil
import tempfile
from pathlib import Path

from harness import install


def copy_crate(name: str, version: str, destination: Path, part: str = ".") -> None:
    """Copies a crate, or one of its folders. Cargo downloads only dependencies, so a temporary package depends on it."""
    with tempfile.TemporaryDirectory() as temporary:
        package = Path(temporary)
        install(["cargo", "init", "--name=download", "--vcs=none"], package)
        install(["cargo", "add", "--no-default-features", f"{name}@={version}"], package)
        metadata = json.loads(install(["cargo", "metadata", "--format-version", 1], package))
    manifests = {crate["name"]: Path(crate["manifest_path"]) for crate in metadata["packages"]}
    shutil.copytree(manifests[name].parent / part, destination, dirs_exist_ok=True)
