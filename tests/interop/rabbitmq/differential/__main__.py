"""Plays seeded sequences against RabbitMQ and Highwater. Fails if Highwater loses a confirmed message that RabbitMQ keeps."""

import argparse
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from harness import DevCluster, seed, workspace
from harness.rabbitmq import RabbitMq

from . import refusals
from .broker import Broker
from .campaign import run_campaign
from .generator import Generator
from .recording import record
from .steps import Step, parse
from .trial import Trial

# By default, RabbitMQ retries a dead letter after 3 minutes, and looks for expired quorum queues every 5 seconds.
RABBITMQ_TIMERS_MS = {"dead_letter_worker_publisher_confirm_timeout": 1000, "quorum_tick_interval": 1000}


def command_line() -> argparse.Namespace:
    parser = argparse.ArgumentParser("tests/interop/rabbitmq/differential/run", description=__doc__)
    parser.add_argument("--seeds", type=int, default=200, metavar="N", help="play N seeds, from HIGHWATER_SEED on (default: 200)")
    parser.add_argument("--seed", type=int, nargs="+", default=[], help="play only these seeds")
    parser.add_argument("--file", type=Path, nargs="+", default=[], help="play only the sequences in these files")
    parser.add_argument("--jobs", type=int, default=50, metavar="N", help="play N sequences at a time (default: 50)")
    parser.add_argument("--shrink", type=int, default=3, metavar="N", help="shrink the N worst differences (default: 3)")
    parser.add_argument("--self-check", action="store_true", help="compare RabbitMQ with itself")
    parser.add_argument("--record", action="store_true", help="only save RabbitMQ's outcomes in recorded/")
    options = parser.parse_args()
    if options.record and not (options.seed or options.file):
        parser.error("--record needs --seed or --file")
    return options


def chosen_sequences(options: argparse.Namespace) -> dict[str, list[Step]]:
    first = seed()
    seeds = options.seed if options.seed or options.file else range(first, first + options.seeds)
    generated = {f"seed-{each}": Generator(each).sequence() for each in seeds}
    return generated | {file.stem: parse(file.read_text()) for file in options.file}


def main(options: argparse.Namespace) -> None:
    sequences = chosen_sequences(options)
    with workspace("differential") as folder, ExitStack() as running:
        server = running.enter_context(RabbitMq(folder / "rabbitmq", advanced=RABBITMQ_TIMERS_MS))
        rabbitmq = other = Broker(server.amqp_port, server.http_port)
        if not (options.self_check or options.record):
            node = running.enter_context(DevCluster(folder / "highwater"))
            other = Broker(node.ports["amqp"][0], node.ports["http"][0])
        pool = ThreadPoolExecutor(options.jobs)
        # After an error, the remaining plays end with their brokers.
        running.callback(pool.shutdown, wait=False, cancel_futures=True)
        if options.record:
            list(pool.map(lambda name: record(rabbitmq, name, sequences[name]), sequences))
            refusals.record(rabbitmq)
        else:
            run_campaign(Trial(rabbitmq, other, options.jobs), pool, sequences, options.shrink)


if __name__ == "__main__":
    main(command_line())
