"""Installs Helm and Kubernetes' programs from conda-forge, and keeps them away from the user's own clusters."""

import os
import shutil
import subprocess
from pathlib import Path

from runner.checks import expect

CLIENTS = ["kubernetes-helm=4.2.0", "kubernetes-client=1.34.3"]
CONTROL_PLANE = ["kubernetes-server=1.34.3", "etcd=3.4.16"]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "highwater/kubernetes"


def use(folder: Path, with_control_plane: bool) -> None:
    """Puts the programs on PATH, with all their settings in the folder."""
    for packages in [CLIENTS, CONTROL_PLANE] if with_control_plane else [CLIENTS]:
        os.environ["PATH"] = f"{_install(packages)}:{os.environ['PATH']}"
    for name in list(os.environ):
        if name.startswith(("HELM_", "KUBE", "HIGHWATER")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ["KUBECONFIG"] = str(folder / "kubeconfig")
    for name in ("KUBECACHEDIR", "HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME"):
        os.environ[name] = str(folder / name.lower())


def _install(packages: list[str]) -> Path:
    prefix = CACHE / "-".join(packages).replace("=", "-")
    if not (prefix / "complete").exists():
        expect(shutil.which("micromamba"), "install micromamba, which fetches Helm and Kubernetes")
        print(f"installing {' and '.join(packages)}", flush=True)
        shutil.rmtree(prefix, ignore_errors=True)
        create = ["micromamba", "create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge"]
        expect(subprocess.call([*create, "--prefix", str(prefix), *packages]) == 0, "micromamba has failed")
        (prefix / "complete").touch()
    return prefix / "bin"
