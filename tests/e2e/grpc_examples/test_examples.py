"""The examples in Python, TypeScript and Go, directly and behind nginx and HAProxy, all at once on three nodes.

Each has a writer and a group of two. While one member's handler blocks, a node is paused, and then another one is killed.
"""

import os
import shutil
import time
from collections.abc import Callable
from functools import partial

from harness import IS_QUICK, ROOT, DevCluster, Failure, NotYet, install, skipped, wait_for

from grpc_examples.flow import Flow, Outcome
from grpc_examples.proxies import start_proxies

# By default, longer than a node waits for a ping. Two minutes are also longer than the proxies' timeouts.
BLOCK_SECONDS = int(os.environ.get("HIGHWATER_BLOCK_SECONDS", "25"))
EXAMPLES = ROOT / "examples"
PYTHON = EXAMPLES / "python/.venv/bin/python"
# The tool that each example's setup needs, and the example's command.
LANGUAGES: dict[str, tuple[str, list[object]]] = {
    "python": ("python3", [PYTHON, EXAMPLES / "python/example.py"]),
    "typescript": ("npm", ["node", EXAMPLES / "typescript/build/example.js"]),
    "go": ("go", [EXAMPLES / "go/example"]),
}


def test_no_example_loses_repeats_or_reorders_a_record_while_nodes_fail(tmp_path, record_property):
    with DevCluster(tmp_path, 3) as cluster:
        flows = start_flows(cluster, partial(record_property, "skipped"))
        play(cluster, flows)
        judge(flows)


def start_flows(cluster: DevCluster, report: Callable[[str], None]) -> list[Flow]:
    commands = {}
    for language in ["python"] if IS_QUICK else LANGUAGES:
        tool, command = LANGUAGES[language]
        if shutil.which(tool):
            install([EXAMPLES / language / "setup"], ROOT)
            commands[language] = command
        else:
            report(skipped(f"the gRPC example in {language}", f"{tool} is not installed"))
    routes = {"direct": cluster.addresses("grpc")} | start_proxies(cluster, report)
    return [Flow(cluster, f"{name}-{route}", commands[name], routes[route]) for name in commands for route in routes]


def play(cluster: DevCluster, flows: list[Flow]) -> None:
    began = time.monotonic()

    def step(what: str, action: Callable[[Flow], None], is_done: Callable[[Flow], bool]) -> None:
        """Acts on each flow, and keeps the writers busy until each flow is done."""
        def are_done() -> bool | NotYet:
            try:
                for flow in flows:
                    flow.feed()
                waiting[:] = [flow for flow in waiting if not is_done(flow)]
            except Failure as failure:  # A group cannot be described before it exists, or while it has no coordinator.
                return NotYet(str(failure))
            return not waiting or NotYet(f"not in {', '.join(flow.name for flow in waiting)}")

        waiting = list(flows)
        for flow in flows:
            action(flow)
        wait_for(what, are_done, watching=cluster, poll_seconds=0.5)
        print(f"{time.monotonic() - began:4.0f} s  {what}", flush=True)

    step("one member consumes", Flow.join, Flow.has_passed_mark)
    step("two members share the partitions", Flow.join, Flow.is_shared)
    step(f"a handler blocks for {BLOCK_SECONDS} s", lambda flow: flow.block(BLOCK_SECONDS), Flow.has_blocked)
    unblocked_at = time.monotonic() + BLOCK_SECONDS
    for node, fault, repair in [(1, "pause", "resume"), (2, "kill", "start")]:
        for flow in flows:
            flow.burst()
        cluster.fault(fault, node)
        try:
            step(f"new records arrive after `dev {fault} {node}`", Flow.mark, Flow.has_passed_mark)
        finally:
            cluster.fault(repair, node)
        cluster.wait_until_healthy()
    step("the handler has returned", Flow.feed, lambda _: time.monotonic() > unblocked_at)
    step("all records are committed", Flow.stop_feeding, Flow.is_committed)
    for flow in flows:
        flow.interrupt()
    for flow in flows:
        flow.check_has_left()


def judge(flows: list[Flow]) -> None:
    outcomes = {flow: flow.outcome() for flow in flows}
    headings = [field.replace("_", " ") for field in Outcome._fields]
    print(f"\n{'':18}", *headings, sep="  ")
    for flow, outcome in outcomes.items():
        print(f"{flow.name:18}", *(f"{count:{len(heading)}}" for count, heading in zip(outcome, headings)), sep="  ")
    assert [flow.name for flow, outcome in outcomes.items() if not flow.accepts(outcome)] == []
