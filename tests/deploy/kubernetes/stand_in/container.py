"""Runs one container: as process 1, unprivileged, in a read-only root with only its binary and the libraries."""

import shlex
import shutil
import signal
import subprocess
from pathlib import Path

from runner import isolation
from stand_in import environment, network
from stand_in.api import Object

# What values.yaml asks of `copierImage`.
BUSYBOX_COMMANDS = ("sh", "cat", "cmp", "mv", "sed", "sleep")


def _program(name: str) -> str:
    """The container's variables have no PATH."""
    return shutil.which(name) or name


class Container:
    def __init__(
        self,
        pod: Object,
        spec: Object,
        binary: Path,
        variables: dict[str, str],
        volumes: dict[str, Path],
        pod_network: network.PodNetwork,
        folder: Path,
        log: Path,
    ) -> None:
        security = pod["spec"]["securityContext"]
        self._variables = variables
        self._root = folder / f"root-{spec['name']}"
        self._enter = [
            _program("chroot"),
            f"--userspec={security['runAsUser']}:{security['runAsGroup']}",
            f"--groups={security.get('fsGroup', '')}",
            str(self._root),
        ]
        self._create_root(pod, pod_network.address)

        paths = [f"/bin/{name}" for name in BUSYBOX_COMMANDS] if binary.name == "busybox" else ["/highwater"]
        mounts = [
            *((binary, path, True) for path in paths),
            (Path("/dev/null"), "/dev/null", False),
            (Path("/dev/urandom"), "/dev/urandom", False),
        ]
        # The real image has a static binary. A build for tests needs this machine's C library.
        mounts += [(Path(path), path, True) for path in ("/lib", "/lib64") if Path(path).exists()]
        mounts += [
            (volumes[mount["name"]], mount["mountPath"], mount.get("readOnly", False))
            for mount in spec.get("volumeMounts", [])
        ]
        steps = [[_program("mount"), "--bind", "--read-only", str(self._root), str(self._root)]]
        steps += [self._bind(*mount) for mount in mounts]
        steps.append([_program("mount"), "--types", "proc", "--read-only", "proc", f"{self._root}/proc"])
        arguments = [environment.expand(word, variables) for word in spec.get("command", ["/highwater"]) + spec["args"]]
        steps.append(["exec", *self._enter, *arguments])
        with log.open("a") as file:
            self._unshare = subprocess.Popen(
                [
                    _program("nsenter"),
                    f"--net={pod_network.path}",
                    _program("unshare"),
                    "--mount",
                    "--pid",
                    "--fork",
                    "--kill-child",
                    "/bin/sh",
                    "-e",
                    "-c",
                    "\n".join(map(shlex.join, steps)),
                ],
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
            )

    def exit_code(self) -> int | None:
        code = self._unshare.poll()
        return code if code is None or code >= 0 else 128 - code

    def signal(self, number: signal.Signals) -> None:
        isolation.signal_first_process(self._unshare, number)

    def files(self) -> Path:
        """Returns the root as the running container sees it, with its mounts."""
        return Path(f"/proc/{isolation.first_process(self._unshare)}/root")

    def execute(self, command: list[str]) -> subprocess.Popen[bytes]:
        """Starts another process in the container. It fails if the container has ended."""
        target = isolation.first_process(self._unshare)
        return subprocess.Popen(
            [_program("nsenter"), f"--target={target}", "--net", "--mount", "--pid", *self._enter, *command],
            env=self._variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )

    def _create_root(self, pod: Object, address: str) -> None:
        name, namespace = pod["metadata"]["name"], pod["metadata"]["namespace"]
        if service := pod["spec"].get("subdomain"):
            name = f"{name}.{service}.{namespace}.svc.cluster.local {name}"
        for folder in ("etc", "proc"):
            (self._root / folder).mkdir(parents=True, exist_ok=True)
        (self._root / "etc/resolv.conf").write_text(network.resolv_conf(namespace))
        (self._root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{address} {name}\n")

    def _bind(self, source: Path, path: str, is_read_only: bool) -> list[str]:
        target = self._root / path.lstrip("/")
        (target if source.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
        target.touch()
        return [_program("mount"), "--bind", *(["--read-only"] if is_read_only else []), str(source), str(target)]
