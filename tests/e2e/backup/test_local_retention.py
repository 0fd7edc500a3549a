"""When records leave the nodes."""

import time

from backup.clients import producer, read, values, wait_until_cold, write


def test_future_timestamps_keep_neither_their_segments_nor_later_ones_local(directory, start):
    nodes = start(directory.url)
    nodes.run("topic create t --config remote.storage.enable=true --config local.retention.ms=1000 --config segment.bytes=64KiB")
    writer, future = producer(nodes), int(time.time() + 3000) * 1000
    writer.produce("t", "first", timestamp=future)
    writer.flush()
    write(nodes, "t", values(0, 1000))
    writer.produce("t", "last", timestamp=future)
    writer.flush()
    wait_until_cold(nodes)
    assert read(nodes, "t") == ["first", *values(0, 1000), "last"]
