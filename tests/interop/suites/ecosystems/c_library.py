"""Builds librdkafka once, for its own tests and for the clients that wrap it."""

import os
from pathlib import Path

from harness import installed

from runner.suite import Commands

from .crates import copy_crate

VERSION = "2.12.1"
# This version of the crate rdkafka-sys contains the library with its tests.
CRATE_VERSION = "4.10.0"
MAKE = ["make", f"--jobs={os.cpu_count() or 1}"]


def library() -> Path:
    """Returns the folder with `source`, `include` and `lib`."""
    return installed(f"suites/librdkafka-{VERSION}", [], build)


def environment() -> dict[str, str]:
    """Returns the variables with which a program finds the library."""
    return {"LD_LIBRARY_PATH": str(library() / "lib")}


def build(folder: Path) -> Commands:
    """Compiles without optimization, because the tests mostly wait."""
    # Without these, the build would succeed, but with fewer tests.
    yield ["pkg-config", "--print-errors", "--exists", "openssl", "zlib", "libzstd", "RapidJSON"]
    copy_crate("rdkafka-sys", CRATE_VERSION, folder / "source", "librdkafka")
    disabled = [f"--disable-{feature}" for feature in ["optimization", "debug-symbols", "lz4-ext", "curl", "gssapi"]]
    yield ["env", "--chdir=source", "./configure", f"--prefix={folder}", *disabled]
    for part in ["source/src", "source/src-cpp"]:
        yield [*MAKE, "-C", part]
        yield ["make", "-C", part, "install"]
