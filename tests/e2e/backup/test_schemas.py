"""The schema registry across the restore of a cluster."""

import threading
from concurrent.futures import ThreadPoolExecutor

from harness import wait_for

from schemas.commands import decoded, optional, prefix, raw_line, record_schema, refusal, register


def start_shop(start, directory):
    nodes = start(directory.url)
    nodes.run("cluster set backup.enable=true")
    nodes.run("topic create orders --partitions 2 --config value.schema.validation=full")
    return nodes


def write_with_new_version(nodes, field):
    """Returns the id of the version."""
    schema_id = register(nodes, "orders-value", record_schema("Order", optional(field)))
    nodes.run("produce orders --schema orders-value", input=f'{{"id": {schema_id}, "{field}": "x"}}')
    return schema_id


def take_point(nodes):
    """Returns the command that restores it."""
    point = nodes.json("backup create")["point"]
    return f"backup restore --yes --from {point['cluster_id']} --point {point['number']}"


def test_a_point_taken_while_schemas_change_has_the_schema_of_each_record(directory, start):
    nodes, written, stopping = start_shop(start, directory), [], threading.Event()
    nodes.run("schema set orders-value --compatibility FULL")

    def evolve():
        while not stopping.is_set():
            written.append(write_with_new_version(nodes, f"note{len(written)}"))

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(evolve)
        try:
            wait_for("there are some versions", lambda: len(written) >= 3 or writer.done())
            nodes.run("schema delete orders-value 1")
            due, restore = set(written), take_point(nodes)
        finally:
            stopping.set()
        writer.result()
    nodes.destroy()

    nodes.start()
    nodes.run(restore)
    records = decoded(nodes, "orders")
    assert all(record["value_schema_id"] == record["value"]["id"] for record in records)
    assert due <= {record["value_schema_id"] for record in records}
    assert nodes.json("schema list")[0]["compatibility"] == "FULL"
    nodes.run("produce orders --format=json", input=raw_line(prefix(written[1]) + b"\2\0"))
    assert "note1" in refusal(nodes, "produce orders --format=json", input=raw_line(prefix(written[1]) + b"\2"))


def test_lost_ids_are_not_handed_out_again_even_if_one_point_is_restored_twice(directory, start):
    nodes = start_shop(start, directory)
    kept, restore = write_with_new_version(nodes, "kept"), take_point(nodes)
    lost = {write_with_new_version(nodes, field) for field in ["a", "b"]}
    for fields in [["c", "d"], ["e", "f"]]:
        nodes.destroy()
        nodes.start()
        nodes.run(restore)
        assert write_with_new_version(nodes, "kept") == kept
        new = {write_with_new_version(nodes, field) for field in fields}
        assert not new & lost
        # A producer that has outlived the cluster still has such an id.
        assert "INVALID_RECORD" in refusal(nodes, "produce orders --format=json", input=raw_line(prefix(max(lost)) + b"\2\0"))
        lost |= new


def test_a_cluster_that_has_handed_out_an_id_refuses_the_restore_and_one_that_was_only_asked_does_not(directory, start):
    nodes = start_shop(start, directory)
    kept, restore = write_with_new_version(nodes, "kept"), take_point(nodes)
    nodes.destroy()

    nodes.start()
    register(nodes, "early", record_schema("Early"))
    assert "schema" in refusal(nodes, restore)
    assert [subject["subject"] for subject in nodes.json("schema list")] == ["early"]
    assert nodes.json("topic list") == []
    nodes.destroy()

    nodes.start()
    assert nodes.json("schema list") == []
    assert "UNKNOWN_SCHEMA" in refusal(nodes, "schema describe --id", kept)
    nodes.run(restore)
    assert [record["value_schema_id"] for record in decoded(nodes, "orders")] == [kept]
