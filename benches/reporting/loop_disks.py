"""Disks whose speed can be limited: ext4 on loop devices, with their images in a tmpfs. No other device is ever limited."""

import os
import re
import signal
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import Failure, Unavailable

from .tools import run

BLKIO = Path("/sys/fs/cgroup/blkio")
# The images are sparse. They are this large so that no node runs short of space.
IMAGE_BYTES = 32 << 30
# The kernel counts in this unit, whatever the device's block size is.
SECTOR_BYTES = 512


class DisksUnavailable(Unavailable):
    """This machine or this user cannot limit disks. Unlike a missing tool, that only skips a table."""


@dataclass(frozen=True)
class DiskLimits:
    # Reads and writes each get this much.
    bytes_per_second: int
    writes_per_second: int
    # Without this limit, the page cache would absorb a short run of a server that never syncs.
    dirty_seconds: int


class LoopDisk:
    """A mounted loop device."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        number = folder.stat().st_dev
        self._device = f"{os.major(number)}:{os.minor(number)}"
        self._writeback = Path("/sys/class/bdi") / self._device
        # `max_bytes` is another view of `max_ratio_fine`. Linux has both since 6.2.
        self._original = {name: (self._writeback / name).read_text() for name in ["strict_limit", "max_ratio_fine"]}

    def limit(self, limits: DiskLimits) -> None:
        self._throttle(limits.bytes_per_second, limits.writes_per_second)
        (self._writeback / "max_bytes").write_text(str(limits.dirty_seconds * limits.bytes_per_second))
        (self._writeback / "strict_limit").write_text("1")

    def lift_limits(self) -> None:
        self._throttle(0, 0)
        for name, value in self._original.items():
            (self._writeback / name).write_text(value)

    def bytes_written(self) -> int:
        """Syncs first, so that dirty pages count too."""
        self._sync()
        return self.bytes_written_without_sync()

    def bytes_written_without_sync(self) -> int:
        return int(Path(f"/sys/dev/block/{self._device}/stat").read_text().split()[6]) * SECTOR_BYTES

    def trim(self) -> None:
        """Frees the memory of deleted files."""
        self._sync()
        self.trim_without_sync()

    def trim_without_sync(self) -> None:
        """Leaves out the latest deletions. A sync would hold up a running load."""
        run(Path("fstrim"), self.folder)

    def _sync(self) -> None:
        run(Path("sync"), "--file-system", self.folder)

    def _throttle(self, bytes_per_second: int, writes_per_second: int) -> None:
        """A rate of 0 removes the rule."""
        for rule, rate in [("read_bps", bytes_per_second), ("write_bps", bytes_per_second), ("write_iops", writes_per_second)]:
            (BLKIO / f"blkio.throttle.{rule}_device").write_text(f"{self._device} {rate}")


@contextmanager
def loop_disks(folder: Path, count: int) -> Iterator[list[LoopDisk]]:
    """Creates disks without limits in a new folder, or raises `DisksUnavailable`. Their users must end before the block does."""
    check_throttling()
    undo = ExitStack()
    try:
        try:
            with signals_deferred():
                mount(folder, undo, "--types=tmpfs", "--options=mode=700", "tmpfs")
                disks = [new_disk(folder / str(number), undo) for number in range(count)]
        except (Failure, OSError) as error:
            reason = f"cannot create a limited disk: {error}. That needs loop devices, mkfs.ext4 and Linux 6.2."
            raise DisksUnavailable(reason) from None
        yield disks
    finally:
        with signals_deferred():
            undo.close()


@contextmanager
def limited(disks: Sequence[LoopDisk], limits: DiskLimits) -> Iterator[None]:
    with ExitStack() as undo:
        for disk in disks:
            undo.callback(disk.lift_limits)
            disk.limit(limits)
        yield


@contextmanager
def signals_deferred() -> Iterator[None]:
    """Keeps Ctrl-C from this process and its new children until the block ends, so that nothing is left half done."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def check_throttling() -> None:
    """Cgroup v1 charges writeback to the root cgroup, and a sync to its caller. Only in the root do both share one limit."""
    if os.geteuid() != 0:
        raise DisksUnavailable("only root can mount and limit loop devices. Run the report as root.")
    if not (BLKIO / "blkio.throttle.write_bps_device").exists():
        raise DisksUnavailable(f"{BLKIO} cannot throttle devices. That needs cgroup v1; `io.max` of v2 is not supported.")
    # A container can see its own cgroup as `/`, but only the real root has a release agent.
    if not re.search(r"^\d+:blkio:/$", Path("/proc/self/cgroup").read_text(), re.MULTILINE) or not (BLKIO / "release_agent").exists():
        raise DisksUnavailable("the limits would miss some writes. Start the report in the machine's root blkio cgroup.")


def new_disk(folder: Path, undo: ExitStack) -> LoopDisk:
    image = folder.with_suffix(".ext4")
    with image.open("wb") as file:
        file.truncate(IMAGE_BYTES)
    # A new image reads as zeros. Zeroing it again would cost memory, and ext4 would do part of that during a measurement.
    run(Path("mkfs.ext4"), "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", image)
    # The kernel releases a loop device that `mount` has set up as soon as it is unmounted.
    mount(folder, undo, "--options=loop,noinit_itable", image)
    disk = LoopDisk(folder)
    # Limits outlast the mount, and would slow down the device's next user. The first call shows that they can be changed.
    disk.lift_limits()
    undo.callback(disk.lift_limits)
    return disk


def mount(folder: Path, undo: ExitStack, *source: object) -> None:
    folder.mkdir()
    undo.callback(folder.rmdir)
    run(Path("mount"), *source, folder)
    # A loop device may hold its image open for a moment longer, which would fail a plain unmount of the tmpfs.
    undo.callback(run, Path("umount"), "--lazy", folder)
