"""Counts lines with Faust, for tests/interop/kafka/tools. Reads them from a topic, and writes the new count of each to another one.

The arguments are those of a Faust program, such as `worker`. SERVERS contains the addresses of the nodes.
"""

import os

import faust

PARTITIONS = 4

app = faust.App(
    "faust-line-count",
    broker=[f"kafka://{server}" for server in os.environ["SERVERS"].split(",")],
    # A restarted worker reads the table from its changelog.
    store="memory://",
    topic_partitions=PARTITIONS,
    topic_replication_factor=3,
    # The partitions of a killed worker are free after ten seconds.
    broker_session_timeout=10.0,
)
lines = app.topic("faust-lines", value_type=str, value_serializer="raw")
results = app.topic("faust-counts", key_type=str, value_type=str, value_serializer="raw")
counts = app.Table("counts", default=int)


@app.agent(lines)
async def count(stream: faust.Stream) -> None:
    """Writes the count of a line, and waits until it is stored. Only then may Faust commit the line's offset."""
    async for line in stream:
        counts[line] += 1
        await (await results.send(key=line, value=str(counts[line])))


if __name__ == "__main__":
    app.main()
