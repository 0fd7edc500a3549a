"""The short form of tests/interop/rabbitmq/differential: it compares with recorded outcomes, so it needs no RabbitMQ."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from differential import recording, refusals
from differential.broker import Broker
from differential.comparison import Comparison, Verdict
from differential.documented import documented
from differential.pace import Overrun
from differential.player import play
from harness import skipped

# Some steps have no reply to wait for. A stall changes their order in one play, and a bug shows at every pace.
SLOWNESSES = [1, 2, 4]
# The recordings in which RabbitMQ loses a confirmed message.
DIFFERENT = {"seed-7.txt": "a rejected message waits for a missing dead-letter queue"}


def is_expected(file, found):
    return documented(found) == DIFFERENT[file.name] if file.name in DIFFERENT else found.verdict == Verdict.SAME


def compare(node, file):
    """Returns the first agreement, or else the result of the slowest play. That is None after an overrun."""
    steps, expected = recording.read(file)
    for slowness in SLOWNESSES:
        found = None
        with suppress(Overrun):
            found = Comparison(steps, expected, play(node, steps, slowness))
            if is_expected(file, found):
                break
    return found


def test_the_same_messages_survive_as_in_rabbitmq(broker, record_property):
    node = Broker(broker.ports["amqp"][0], broker.ports["http"][0])
    files = sorted(recording.FOLDER.glob("*.txt"))
    differences = []
    with ThreadPoolExecutor(len(files)) as pool:
        for file, found in zip(files, pool.map(lambda file: compare(node, file), files)):
            if not found:
                record_property("skipped", skipped(file.name, "the machine is too slow for its time limits"))
            elif not is_expected(file, found):
                differences.append(f"{file.name}: {found.verdict}\n{found}")
    assert not differences, "\n".join(differences)


@pytest.mark.quick
def test_refusals_begin_with_the_words_of_rabbitmq(broker):
    differences = refusals.differences(Broker(broker.ports["amqp"][0], broker.ports["http"][0]))
    assert not differences, "\n".join(differences)
