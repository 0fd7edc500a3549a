"""bank.py SERVERS TOPIC: books each line "ACCOUNT AMOUNT [NOTE]" of its input, unless it overdraws the account."""

import sys

import grpc
from highwater.v1.record_service_pb2 import InitWriterRequest, NewRecord, ReadRequest, WriteRequest
from retry import call

topic = sys.argv[2]
token = call(lambda node: node.InitWriter, InitWriterRequest(topic=topic)).token
for line in sys.stdin.buffer:
    account, event = line.strip().split(maxsplit=1)
    balance, read = 0, ReadRequest(topic=topic, partition_of_key=account, only_key=True)
    while True:
        page = call(lambda node: node.Read, read)
        balance += sum(int(record.value.split()[0]) for record in page.records)
        # Events behind an open transaction belong to the balance too, so the next Read waits for them.
        read.cursor, read.wait_ms = page.cursor, 1000 if page.held_back else 0
        if page.held_back or not page.is_at_end:
            continue
        if balance + int(event.split()[0]) < 0:
            print("refused", line.decode().strip(), flush=True)
            break
        [end], records = page.next_offsets.values(), [NewRecord(key=account, value=event)]
        write = WriteRequest(topic=topic, records=records, token=token, expected_offset=end, per_key=True)
        try:
            token = call(lambda node: node.Write, write).token
            print("booked", line.decode().strip(), flush=True)
            break
        except grpc.RpcError as error:
            # ABORTED means that the account has changed: read on, and decide again.
            if error.code() != grpc.StatusCode.ABORTED:
                raise
