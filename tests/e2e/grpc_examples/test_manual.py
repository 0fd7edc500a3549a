"""The loops of docs/clients.md, as they are printed there, with a backlog of large records."""

import re

import pytest
from harness import ROOT, DevCluster, install, python_with

ORDERS = [f"{number:04}" + "x" * 3000 for number in range(1000)]
# What the manual leaves to its reader. The program ends after the given number of orders, or at the first failure.
PRELUDE = """
import sys, grpc
from highwater.v1.record_service_pb2 import *
from highwater.v1.record_service_pb2_grpc import *
from highwater.v1.transaction_service_pb2 import *
from highwater.v1.transaction_service_pb2_grpc import *

channel = grpc.insecure_channel(sys.argv[1], [("grpc.enable_http_proxy", 0)])
node, transactions = RecordServiceStub(channel), TransactionServiceStub(channel)
wanted, aborted_calls, done = int(sys.argv[2]), sys.argv[3:], set()

def is_running():
    return len(done) < wanted

def process(orders):
    for order in orders:
        print(bill(order).value[:4].decode())

def bill(order):
    done.add(order.offset)
    return NewRecord(value=order.value)

def abort_once_after(name):
    call = getattr(node, name)
    def aborting(request):
        setattr(node, name, call)
        response, id = call(request), request.transaction.transactional_id
        number = transactions.DescribeTransaction(DescribeTransactionRequest(transactional_id=id)).transaction.number
        transactions.AbortTransaction(AbortTransactionRequest(transactional_id=id, number=number))
        print("aborted")
        return response
    setattr(node, name, aborting)

for name in aborted_calls:
    abort_once_after(name)
"""


@pytest.fixture
def node(tmp_path):
    """Each test has its own, because the manual fixes the names."""
    with DevCluster(tmp_path) as running:
        yield running


@pytest.fixture
def run(node, tmp_path):
    python, protos = python_with(ROOT / "examples/python/requirements.txt"), ROOT / "proto"
    protoc = [python, "-m", "grpc_tools.protoc", f"--proto_path={protos}", "--python_out=.", "--grpc_python_out=."]
    install([*protoc, *protos.glob("highwater/v1/*.proto")], tmp_path)
    node.run("topic create orders --partitions 1")
    node.run("topic create bills --partitions 1")
    node.run("produce orders", input="\n".join(ORDERS))

    def run_section(heading, *arguments):
        manual = (ROOT / "docs/clients.md").read_text()
        [loop] = re.findall(rf"### {heading}\n\n```python\n(.*?)```", manual, re.DOTALL)
        (tmp_path / "loop.py").write_text(PRELUDE + loop)
        command = [python, tmp_path / "loop.py", node.address("grpc"), *arguments]
        return node.clients.start("loop", command, output=tmp_path / "output").finish().splitlines()

    yield run_section
    node.run("group delete billing")  # Fails unless each member has left.


def test_the_group_loop_hands_over_without_a_gap_or_a_repetition(run):
    first = run("Consume in a group", 1)
    assert 0 < len(first) < len(ORDERS)
    assert first + run("Consume in a group", len(ORDERS) - len(first)) == [order[:4] for order in ORDERS]


def test_the_transactional_loop_bills_each_order_once_through_aborts_and_restarts(run, node):
    heading = "Write and commit in a transaction"
    for call in ["Write", "Commit"]:
        assert run(heading, 1, call) == ["aborted"]
    assert run(heading, len(ORDERS), "Write") == ["aborted"]
    assert node.run("consume bills --from earliest --until-end").splitlines() == ORDERS
