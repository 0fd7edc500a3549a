"""A container made of namespaces: its command is process 1, with one user and no capabilities."""

import os
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import PATIENCE_SECONDS, Failure, NotYet, wait_for
from image import Image
from network import Endpoint
from shell import run

MOUNT_ROOT = Path(__file__).resolve().parent / "mount-root"


@dataclass(frozen=True)
class Mount:
    # None is a tmpfs.
    source: Path | None
    target: str
    is_read_only: bool = False


class Container:
    """Starts at once. Its root is this new folder, and its log is beside it."""

    def __init__(
        self, name: str, root: Path, image: Image, endpoint: Endpoint, *,
        command: Sequence[str], environment: Mapping[str, str], mounts: Sequence[Mount], user: str, is_read_only: bool,
    ) -> None:
        self.name = name
        self.endpoint = endpoint
        self.log = root.with_suffix(".log")
        self._image = image
        variables = {"HOSTNAME": name, "HOME": "/", **image.environment, **environment}
        # The tools after `env` need whole paths, because PATH is then the image's.
        self._restrict = ["setpriv", "--no-new-privs", "env", "-i", *(f"{name}={value}" for name, value in variables.items())]
        # The change of the user drops all capabilities.
        user, group = user.split(":") if user else (image.user, image.group)
        self._as_user = [f"--setuid={user}", f"--setgid={group}"]
        run("cp", "--archive", "--link", image.files, root)
        triples = [word for each in mounts for word in [str(each.source or "tmpfs"), each.target, "ro" if each.is_read_only else "rw"]]
        with self.log.open("wb") as log:
            self._unshare = subprocess.Popen([
                *endpoint.enter, "unshare", "--mount", "--pid", "--ipc", "--uts", "--fork", MOUNT_ROOT,
                root, "ro" if is_read_only else "rw", *triples, "--",
                *self._restrict, whole_path("unshare"), f"--root={root}", *self._as_user, *image.entrypoint, *command,
            ], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_for(f"{name} has started", lambda: self._unshare.poll() is not None or self._runs_its_command())

    @property
    def process(self) -> Path:
        """The folder in /proc of the container's process 1."""
        children = Path(f"/proc/{self._unshare.pid}/task/{self._unshare.pid}/children").read_text().split()
        if not children:
            raise ProcessLookupError(f"{self.name} has no process")
        return Path("/proc", children[0])

    def exec_prefix(self) -> list[str]:
        """Returns what `docker exec NAME` stands for."""
        namespaces = ["--mount", "--pid", "--ipc", "--uts", "--net", "--root", "--wd"]
        return [*self._restrict, whole_path("nsenter"), f"--target={self.process.name}", *namespaces, *self._as_user]

    def exec(self, *command: object, stdin: str = "") -> str:
        return run(*self.exec_prefix(), *command, stdin=stdin)

    def wait_until_healthy(self) -> None:
        def is_healthy() -> bool | NotYet:
            try:
                self.exec(*self._image.health_check)
            except (Failure, OSError) as failure:
                return NotYet(str(failure))
            return True

        wait_for(f"{self.name} is healthy", is_healthy, watching=self, poll_seconds=0.3)

    def check(self) -> None:
        if self._unshare.poll() is not None:
            raise Failure(f"{self.name} has ended with status {self._unshare.returncode}: {self.log.read_text()}")

    def wait(self) -> int:
        return self._unshare.wait(PATIENCE_SECONDS)

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int:
        """Returns the exit code. Process 1 gets no signal but SIGKILL unless it has a handler."""
        if self._unshare.poll() is None:
            os.kill(int(self.process.name), number)
        return self.wait()

    def _runs_its_command(self) -> bool:
        try:
            return (self.process / "exe").readlink().name == Path(self._image.entrypoint[0]).name
        except OSError:
            return False


def whole_path(program: str) -> str:
    return shutil.which(program) or program
