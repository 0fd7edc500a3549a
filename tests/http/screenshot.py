"""Takes the picture in README.md: the overview of three nodes that run the demo."""

import sys
import time
from pathlib import Path

from browser import Console, chromium
from nodes import dev

# The charts then show two waves of orders.
WARM_UP_SECONDS = 330


def main(picture: str) -> None:
    with dev(Path.cwd(), "--demo", "--nodes=3") as nodes, chromium() as browser:
        time.sleep(WARM_UP_SECONDS)
        Console(browser, nodes, device_scale_factor=1.5).open().page.screenshot(path=picture)


if __name__ == "__main__":
    main(sys.argv[1])
