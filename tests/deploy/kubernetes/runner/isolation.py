"""Runs the cases in private namespaces. All processes, links and mounts end with the first process."""

import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path


def run(command: list[str]) -> int:
    unshare = [
        "unshare",
        "--net",
        "--mount",
        "--propagation",
        "private",
        "--pid",
        "--mount-proc",
        "--fork",
        "--kill-child",
    ]
    # In a session of its own, so that Ctrl-C reaches only this process, which then cleans up.
    process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *unshare, *command], start_new_session=True)
    try:
        return process.wait()
    finally:
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, signal.SIG_IGN)
        # `unshare` ends after the last process inside, so none writes to the folder while it is removed.
        while process.poll() is None:
            signal_first_process(process, signal.SIGTERM)
            with suppress(subprocess.TimeoutExpired):
                process.wait(1)


def end_on_signal() -> None:
    """For the first process inside, which ignores all signals that have no handler."""
    signal.signal(signal.SIGTERM, lambda *_: os._exit(1))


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
