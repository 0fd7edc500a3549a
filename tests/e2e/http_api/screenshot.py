"""Takes the picture in README.md: the overview of three nodes that run the demo."""

import sys
import time
from pathlib import Path

from harness import DevCluster, debian_program

from .browser import Console, chromium

# The charts then show two waves of orders.
WARM_UP_SECONDS = 330


def main(folder: str, picture: str) -> None:
    program = debian_program("chromium", "fonts-dejavu-core") or sys.exit("chromium is not installed")
    with DevCluster(Path(folder), 3, "--demo") as nodes, chromium(program) as browser:
        time.sleep(WARM_UP_SECONDS)
        Console(browser, nodes, device_scale_factor=1.5).open().page.screenshot(path=picture)


if __name__ == "__main__":
    main(*sys.argv[1:])
