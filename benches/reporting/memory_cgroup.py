"""A memory cgroup below that of this process, so all limits of this process still apply to its members."""

import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import Unavailable

MOUNT = Path("/sys/fs/cgroup")
ADVICE = "With cgroup v1, run as root. With v2, start the report with `systemd-run --user --scope -p Delegate=yes`."


@dataclass(frozen=True)
class MemoryCgroup:
    folder: Path
    is_v1: bool

    def launcher(self) -> list[object]:
        """Returns a prefix for a command. The program joins before it starts, because a node reads its limit only once."""
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', self.folder / "cgroup.procs"]

    def is_empty(self) -> bool:
        return not (self.folder / "cgroup.procs").read_text()

    def anonymous_mebibytes(self) -> float:
        return self._counter("memory.stat", "rss" if self.is_v1 else "anon") / (1 << 20)

    def oom_kills(self) -> int:
        return self._counter("memory.oom_control" if self.is_v1 else "memory.events", "oom_kill")

    def _counter(self, file: str, name: str) -> int:
        return int(dict(line.split() for line in (self.folder / file).read_text().splitlines())[name])


@contextmanager
def memory_cgroup(bytes_max: int) -> Iterator[MemoryCgroup]:
    """Creates a cgroup without swap, or raises `Unavailable`. Its members must end before the block does."""
    with ExitStack() as undo:
        try:
            cgroup = create(bytes_max, undo)
        except OSError as error:
            raise Unavailable(f"cannot create a memory cgroup: {error}. {ADVICE}") from None
        yield cgroup


def create(bytes_max: int, undo: ExitStack) -> MemoryCgroup:
    memberships = Path("/proc/self/cgroup").read_text()
    if v1 := re.search(r"^\d+:memory:/(.*)", memberships, re.MULTILINE):
        own, limit, swap, swap_max = MOUNT / "memory" / v1[1], "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", bytes_max
    elif v2 := re.search(r"^0::/(.*)", memberships, re.MULTILINE):
        own, limit, swap, swap_max = MOUNT / v2[1], "memory.max", "memory.swap.max", 0
        enable_controller(own, undo)
    else:
        raise OSError("the kernel has no memory controller")
    folder = new_child(own, "node", undo)
    (folder / limit).write_text(str(bytes_max))
    if (folder / swap).exists():
        (folder / swap).write_text(str(swap_max))
    return MemoryCgroup(folder, is_v1=bool(v1))


def enable_controller(own: Path, undo: ExitStack) -> None:
    """In v2, only a cgroup without processes can limit its children. This process therefore moves into a child too."""
    controllers, members, pid = own / "cgroup.subtree_control", own / "cgroup.procs", str(os.getpid())
    if "memory" in controllers.read_text().split():
        return
    if members.read_text().split() != [pid]:
        raise OSError(f"other processes share {own}")
    (new_child(own, "report", undo) / "cgroup.procs").write_text(pid)
    undo.callback(members.write_text, pid)
    controllers.write_text("+memory")
    undo.callback(controllers.write_text, "-memory")


def new_child(parent: Path, name: str, undo: ExitStack) -> Path:
    folder = parent / f"highwater-{name}-{os.getpid()}"
    folder.mkdir()
    undo.callback(folder.rmdir)
    return folder
