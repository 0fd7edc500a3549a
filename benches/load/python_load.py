"""Writes or reads keyed records with gRPC's stubs, our package or confluent-kafka, and prints the time for each as JSON.

    python_load.py LOAD SERVERS TOPIC RECORDS NODE_PID...

`benches/report grpc` installs what it needs, and runs it.
"""

import asyncio
import json
import os
import sys
import time
import uuid
from collections.abc import Callable, Sequence

import grpc
import highwater_client
from confluent_kafka import Consumer, KafkaError, Producer
from highwater.v1.record_service_pb2 import CommitRequest, InitWriterRequest, PollRequest, WriteRequest
from highwater.v1.record_service_pb2_grpc import RecordServiceStub

RECORDS_PER_CALL, VALUE_BYTES = 500, 100
RECORDS = [(b"key-%04d" % number, os.urandom(VALUE_BYTES)) for number in range(RECORDS_PER_CALL)]
# Key and framing add 19 bytes to a stored value.
CALL_BYTES = RECORDS_PER_CALL * (VALUE_BYTES + 19)
PATIENCE_SECONDS = 120


class Load:
    """One run. Starting Python, connecting and leaving the group are not measured."""

    def __init__(self, servers: str, topic: str, records: int, node_pids: Sequence[int]) -> None:
        self._servers, self._topic, self._records = servers, topic, records
        self._calls = range(records // RECORDS_PER_CALL)
        # What clock_getcpuclockid returns on Linux. The ticks in /proc are too coarse for a reader.
        self._node_clocks = [~pid << 3 | 2 for pid in node_pids]
        self._group = uuid.uuid4().hex
        self._deadline = time.monotonic() + PATIENCE_SECONDS

    def write(self) -> None:
        node = self._stub()
        token = node.InitWriter(InitWriterRequest(topic=self._topic), timeout=PATIENCE_SECONDS).token
        self._start()
        for _ in self._calls:
            request = WriteRequest(topic=self._topic, token=token)
            add = request.records.add
            for key, value in RECORDS:
                add(key=key, value=value)
            token = node.Write(request, timeout=PATIENCE_SECONDS).token
        self._report()

    def write_singly(self, tasks: int) -> None:
        """Each task waits for each of its records."""
        async def write_share(log: highwater_client.aio.Client, key: bytes, value: bytes) -> None:
            for _ in range(self._records // tasks):
                await log.write(self._topic, value, key=key)

        async def write_all() -> None:
            async with highwater_client.aio.connect(self._servers) as log:
                await log.write(self._topic, b"first")
                self._start()
                await asyncio.gather(*(write_share(log, *RECORDS[task % len(RECORDS)]) for task in range(tasks)))
                self._report()

        asyncio.run(write_all())

    def write_from_500_tasks(self) -> None:
        self.write_singly(500)

    def write_from_2000_tasks(self) -> None:
        self.write_singly(2000)

    def poll(self, max_records: int = RECORDS_PER_CALL) -> None:
        node, read_bytes = self._stub(), 0
        request = PollRequest(group=self._group, topics=[self._topic], max_records=max_records)
        # Joining cannot be told from reading, so it counts against the stubs.
        self._start()
        while self._has_more(read_bytes):
            polled = node.Poll(request, timeout=PATIENCE_SECONDS)
            for record in polled.records:
                read_bytes += len(record.value)
            request.token = polled.token
        self._report()
        node.Commit(CommitRequest(group=self._group, token=request.token, leave=True), timeout=PATIENCE_SECONDS)

    def poll_default(self) -> None:
        self.poll(max_records=0)

    def produce_alike(self) -> None:
        """Only the flush sends, so the batches are those of a Write."""
        self._produce({"linger.ms": 1000}, lambda producer: producer.flush())

    def produce(self) -> None:
        self._produce({"linger.ms": 100, "queue.buffering.max.messages": self._records}, lambda producer: producer.poll(0))

    def consume_alike(self) -> None:
        """Fetches and commits as much at a time as a Poll."""
        settings = {"fetch.max.bytes": CALL_BYTES, "message.max.bytes": CALL_BYTES, "enable.auto.commit": False}
        self._consume(settings, lambda consumer: consumer.commit(asynchronous=False))

    def consume(self) -> None:
        self._consume({}, lambda _: None)

    def _produce(self, settings: dict[str, int], after_each_call: Callable[[Producer], object]) -> None:
        errors: list[KafkaError] = []
        producer = Producer({
            "bootstrap.servers": self._servers, "enable.idempotence": True, "partitioner": "murmur2_random",
            "delivery.report.only.error": True, "on_delivery": lambda error, _: errors.append(error), **settings,
        })
        produce, topic = producer.produce, self._topic
        # Gets the producer id, and connects to all leaders.
        for key, value in RECORDS:
            produce(topic, value, key)
        producer.flush()
        self._start()
        for _ in self._calls:
            for key, value in RECORDS:
                produce(topic, value, key)
            after_each_call(producer)
        if producer.flush(PATIENCE_SECONDS) or errors:
            sys.exit(f"records were not written: {errors[:1]}")
        self._report()

    def _consume(self, settings: dict[str, int], after_each_call: Callable[[Consumer], object]) -> None:
        consumer, read_bytes = Consumer({
            "bootstrap.servers": self._servers, "group.id": self._group, "auto.offset.reset": "earliest",
            # By default, a full queue stops fetches for a second. The idle nodes would count against this client.
            "fetch.queue.backoff.ms": 10, **settings,
        }), 0
        consumer.subscribe([self._topic], on_assign=lambda *_: self._start())
        while self._has_more(read_bytes):
            # It would wait for more records than are left.
            if messages := consumer.consume(min(RECORDS_PER_CALL, self._records - read_bytes // VALUE_BYTES), 1):
                for message in messages:
                    read_bytes += len(message.value() or b"")
                after_each_call(consumer)
        self._report()
        consumer.close()

    def _stub(self) -> RecordServiceStub:
        """Uses one node, like the examples. It forwards to the leaders."""
        channel = grpc.insecure_channel(self._servers.split(",")[0], [("grpc.enable_http_proxy", 0)])
        grpc.channel_ready_future(channel).result(PATIENCE_SECONDS)
        return RecordServiceStub(channel)

    def _has_more(self, read_bytes: int) -> bool:
        if read_bytes > self._records * VALUE_BYTES or time.monotonic() > self._deadline:
            sys.exit(f"read {read_bytes / VALUE_BYTES} records instead of {self._records}")
        return read_bytes < self._records * VALUE_BYTES

    def _seconds(self) -> dict[str, float]:
        return {"client_us": time.process_time(), "nodes_us": sum(map(time.clock_gettime, self._node_clocks)), "wall_us": time.monotonic()}

    def _start(self) -> None:
        self._before = self._seconds()

    def _report(self) -> None:
        print(json.dumps({name: (now - self._before[name]) * 1e6 / self._records for name, now in self._seconds().items()}))


if __name__ == "__main__":
    load, servers, topic, records, *pids = sys.argv[1:]
    getattr(Load(servers, topic, int(records), list(map(int, pids))), load)()
