"""Several copies of examples/python/bank.py, on the same few accounts of a keyed topic."""

import itertools
import math
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

import pytest
from harness import ROOT, DevCluster, seed, wait_for

from clients.driver import python

EXAMPLE = ROOT / "examples/python"
TELLERS, ACCOUNTS = 6, ["ada", "bob"]
# More is withdrawn than deposited, so the tellers always compete for the last money.
AMOUNTS = [-7, -5, -3, -2, 4, 8]
ORDERS_PER_STEP = 50
# Its transaction stays open until the node aborts it.
ABANDON_TRANSACTION = """
import os, sys, highwater_client as highwater

with highwater.connect(sys.argv[1]).transaction("abandoned", timeout=3) as transaction:
    transaction.write(sys.argv[2], "100", key="bob")
    os._exit(0)
"""


@dataclass
class Order:
    """A line of input. It was decided at some moment between `sent_at` and `answered_at`."""

    account: str
    amount: int
    number: int
    sent_at: float
    answered_at: float = math.inf
    answer: str = ""

    def record(self):
        return self.account, f"{self.amount} {self.number}"


class Bank:
    """Tellers that begin at different nodes. Each has at most one unanswered order."""

    def __init__(self, cluster, start):
        servers = cluster.addresses("grpc").split(",") * TELLERS
        self.orders = []
        self._cluster = cluster
        self._random = random.Random(seed())
        self._orders_of = {
            start(cluster, f"teller-{number}", EXAMPLE / "bank.py", ",".join(servers[number:][:3]), "bank"): []
            for number in range(TELLERS)
        }

    def serve(self, what, disturb=lambda: None):
        """Keeps all tellers busy during a disturbance, and for some more orders, of which each answers at least one."""
        with ThreadPoolExecutor() as pool:
            disturbance = pool.submit(disturb)
            self._serve_until(f"{what} has returned", disturbance.done)
            disturbance.result()
        first = len(self.orders)

        def have_answered():
            latest = [orders[-2].number if len(orders) > 1 else -1 for orders in self._orders_of.values()]
            return min(latest) >= first and len(self.orders) >= first + ORDERS_PER_STEP

        self._serve_until(f"all tellers answer after {what}", have_answered)

    def close(self):
        for teller in self._orders_of:
            teller.finish()
            assert self._is_free(teller)

    def _serve_until(self, what, condition):
        def feed_and_check():
            for teller in filter(self._is_free, self._orders_of):
                account, amount = self._random.choice(ACCOUNTS), self._random.choice(AMOUNTS)
                order = Order(account, amount, len(self.orders), time.monotonic())
                self.orders.append(order)
                self._orders_of[teller].append(order)
                teller.write_line(" ".join(order.record()))
            return condition()

        wait_for(what, feed_and_check, watching=self._cluster, poll_seconds=0.005)

    def _is_free(self, teller):
        """Takes note of a new answer."""
        orders, answers = self._orders_of[teller], teller.printed().split("\n")[:-1]
        if orders and len(answers) == len(orders):
            orders[-1].answer, orders[-1].answered_at = answers[-1].split()[0], time.monotonic()
        return len(answers) == len(orders)


@pytest.fixture(scope="module")
def start_python():
    """Does not use the example's environment, because test_examples.py may set that up at the same time."""
    def start(cluster, name, *arguments):
        return cluster.clients.start(name, [*python(), *arguments], output=cluster.folder / f"{name}.out")

    return start


def test_no_account_is_overdrawn_and_no_answer_is_wrong_while_leaders_are_paused_and_killed(tmp_path, start_python):
    with DevCluster(tmp_path, 3) as cluster:
        cluster.run("topic create bank --partitions=1 --replication-factor=3 --config=keyed=true")
        bank = Bank(cluster, start_python)
        bank.serve("the start")
        for fault, repair in [("pause", "resume"), ("kill", "start")]:
            leader = cluster.json("partition describe bank-0")["leader_node_id"]
            try:
                bank.serve(f"`dev {fault} {leader}`", partial(cluster.fault, fault, leader))
            finally:
                cluster.fault(repair, leader)
            bank.serve(f"`dev {repair} {leader}`", cluster.wait_until_healthy)
        bank.close()
        stored = cluster.records("bank")

    answers = Counter(order.answer for order in bank.orders)
    print(answers)
    assert set(answers) == {"booked", "refused"}
    booked = {order.record(): order for order in bank.orders if order.answer == "booked"}
    assert Counter(stored) == Counter(booked.keys())
    for account in ACCOUNTS:
        events = [booked[record] for record in stored if record[0] == account]
        balances = list(itertools.accumulate((event.amount for event in events), initial=0))
        assert min(balances) == 0, account
        for order in bank.orders:
            if order.account == account and order.answer == "refused":
                assert min(balances_during(order, events, balances)) + order.amount < 0, order


def balances_during(order, events, balances):
    """Returns those that include each event that was confirmed before the order, and none that was sent after it."""
    first = max((count for count, event in enumerate(events, 1) if event.answered_at < order.sent_at), default=0)
    last = min((count for count, event in enumerate(events) if event.sent_at > order.answered_at), default=len(events))
    return balances[first : last + 1]


def test_a_deposit_behind_an_open_transaction_can_be_withdrawn_and_an_aborted_one_cannot(node, start_python):
    node.run("topic create held --partitions=1 --config=keyed=true")
    teller = start_python(node, "teller", EXAMPLE / "bank.py", node.address("grpc"), "held")
    start_python(node, "abandon", "-c", ABANDON_TRANSACTION, node.address("grpc"), "held").finish()
    for line in ["ada 10", "ada -10", "bob -1"]:
        teller.write_line(line)
    assert teller.finish().splitlines() == ["booked ada 10", "booked ada -10", "refused bob -1"]
