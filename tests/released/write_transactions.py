"""The part of `write-data` that commits and aborts transactions, each over both partitions of the topic `payments`.

    write_transactions.py KAFKA_ADDRESS LABEL
"""

import sys

from confluent_kafka import Producer

TIMEOUT_SECONDS = 60

producer = Producer({"bootstrap.servers": sys.argv[1], "transactional.id": "cashier"})
producer.init_transactions(TIMEOUT_SECONDS)
for number, outcome in enumerate(["committed", "aborted", "committed", "aborted"]):
    producer.begin_transaction()
    for partition in range(2):
        producer.produce("payments", f"{sys.argv[2]} {number} {outcome}".encode(), partition=partition)
    # An abort drops the records that have not been sent yet.
    assert producer.flush(TIMEOUT_SECONDS) == 0
    if outcome == "committed":
        producer.commit_transaction(TIMEOUT_SECONDS)
    else:
        producer.abort_transaction(TIMEOUT_SECONDS)
