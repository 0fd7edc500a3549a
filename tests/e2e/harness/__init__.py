"""Starts nodes and other programs for all tests and benchmarks in Python. Needs Python 3.15, and only its standard library."""

from .cluster import Cluster, DevCluster, Settings
from .environment import BINARY, CACHE, IS_QUICK, ROOT, inherited_environment, seed
from .installation import debian_program, install, installed, python_with
from .outcome import Failure, Unavailable, log_tails, skipped, workspace
from .ports import free_ports
from .program import Program, Programs
from .waiting import PATIENCE_SECONDS, NotYet, page, wait_for, wait_for_none

__all__ = [
    "BINARY", "CACHE", "IS_QUICK", "PATIENCE_SECONDS", "ROOT",
    "Cluster", "DevCluster", "Failure", "NotYet", "Program", "Programs", "Settings", "Unavailable",
    "debian_program", "free_ports", "inherited_environment", "install", "installed", "log_tails", "page", "python_with",
    "seed", "skipped", "wait_for", "wait_for_none", "workspace",
]
