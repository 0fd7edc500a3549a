"""Runs the cases in private namespaces. When their first process ends, the kernel removes all processes, links and mounts."""

from __future__ import annotations

import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path


def run(command: list[str]) -> int:
    unshare = ["unshare", "--net", "--mount", "--propagation", "private", "--pid", "--mount-proc", "--fork", "--kill-child"]
    # In a session of its own, so that Ctrl-C reaches only this process, which then cleans up.
    process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *unshare, *command], start_new_session=True)
    try:
        return process.wait()
    finally:
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, signal.SIG_IGN)
        # `unshare` then ends after the last process in the namespace, so none writes to the folder that is removed next.
        signal_first_process(process, signal.SIGKILL)
        process.wait()


def first_process(unshare: subprocess.Popen[bytes]) -> int | None:
    """Returns our id for process 1 in the namespace of `unshare --pid --fork`."""
    with suppress(OSError, ValueError):
        if unshare.poll() is None:
            return int(Path(f"/proc/{unshare.pid}/task/{unshare.pid}/children").read_text())
    return None


def signal_first_process(unshare: subprocess.Popen[bytes], number: signal.Signals) -> None:
    with suppress(ProcessLookupError):
        if pid := first_process(unshare):
            os.kill(pid, number)
        else:
            unshare.kill()
