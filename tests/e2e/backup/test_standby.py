"""A second site: `backup copy`, the age of its point, the fail-over and the way back."""

import os
import shutil

import pytest
from harness import page, wait_for

from backup.bucket_clusters import Directory
from backup.clients import producer, read, values, write


def copy(nodes, source, target):
    return nodes.json("backup copy --from", source.url, "--to", target.url)


@pytest.mark.quick
def test_the_second_site_takes_over_with_whole_transactions_and_gives_everything_back(directory, start, tmp_path):
    first, far = start(directory.url), Directory(tmp_path / "far")
    second = start(far.url, HIGHWATER_STORAGE_RESTORE_URL=far.url)
    assert "found no complete restore point" in str(second.status()["notices"])
    assert "no cluster has written" in first.attempt("backup copy --from", directory.url, "--to", far.url).stderr
    first.run("cluster set backup.enable=true backup.interval.ms=1000")
    follower = first.clients.start("copy", first.command("backup copy --follow --from", directory.url, "--to", far.url))
    for topic in ["orders", "bills"]:
        first.create_topic(topic, 1)
    writer = producer(first, transactional_id="shop")
    writer.init_transactions()
    for value in ["paid", "open"]:
        writer.begin_transaction()
        for topic in ["orders", "bills"]:
            writer.produce(topic, value)
        writer.commit_transaction() if value == "paid" else writer.flush()
        follower.kill()
        follower.start()
    number = first.json("backup create")["point"]["number"]
    wait_for("the copy has the point", lambda: any(int(point.name[:10]) >= number for point in far.objects("*.point")))
    wait_for("the standby knows its age", lambda: second.backup()["standby_age_ms"] is not None)
    assert "\nhighwater_standby_age_seconds" in page(second.ports["http"][0], "metrics")
    second.run("backup verify --from", first.json("cluster status")["cluster_id"])
    second.create_topic("smoke", 1)
    wait_for("the standby reports its topic", lambda: "it has the topic smoke" in str(second.backup()["problems"]))
    second.run("topic delete smoke --yes")
    assert "itself" in first.attempt("backup copy --from", directory.url, "--to", directory.url).stderr
    first.destroy()

    assert second.json("backup restore --yes")["is_consistent"]
    write(second, "orders", ["after"])
    wait_for("the open transaction is aborted", lambda: read(second, "orders") == ["paid", "after"])
    assert read(second, "bills") == ["paid"] and second.backup()["standby_interval_ms"] is None

    second.run("backup create")
    [point] = copy(second, far, directory)["points"]
    # The copy is part of the second site. Left running, it would refill the bucket.
    follower.kill()
    second.destroy()
    shutil.rmtree(far.root)
    back = start(directory.url)
    back.run("backup restore --yes --from", point["cluster_id"])
    assert read(back, "orders") == ["paid", "after"]


def test_a_restore_refuses_a_point_whose_records_have_not_arrived_and_names_a_complete_one(directory, start, tmp_path):
    first, far = start(directory.url), Directory(tmp_path / "far")
    first.create_topic("orders", 1)
    write(first, "orders", ["old"])
    first.run("cluster set backup.enable=true")
    first.run("backup create")
    [complete] = copy(first, directory, far)["points"]
    write(first, "orders", ["late"])
    first.run("backup create")
    first.destroy()
    newest = directory.objects("*.point")[-1]
    shutil.copy(newest, far.root / newest.relative_to(directory.root))

    second, choice = start(far.url), f"--point {complete['number']} --at {complete['taken_at_ms']}"
    for command in ["backup restore --yes", "topic restore orders"]:
        refusal = second.attempt(command).stderr
        assert "is incomplete" in refusal and choice in refusal and second.json("topic list") == []
    second.run(f"backup restore --yes {choice}")
    assert read(second, "orders") == ["old"]
    second.run("topic restore orders --as holed --allow-incomplete --from", complete["cluster_id"])


def test_the_copy_refuses_damage_and_deletes_only_what_no_point_lists(directory, start, tmp_path):
    first, far = start(directory.url), Directory(tmp_path / "far")
    first.create_topic("orders", 1)
    write(first, "orders", ["anchor"])
    first.run("cluster set backup.enable=true")
    first.run("backup create")
    intact = {tail: tail.read_bytes() for tail in directory.objects("*.tail")}
    for tail, contents in intact.items():
        tail.write_bytes(contents.replace(b"anchor", b"anchOr"))
    refusal = first.attempt("backup copy --from", directory.url, "--to", far.url).stderr
    assert "cannot be used" in refusal and str(directory.root) in refusal and "backup verify" in refusal
    assert far.objects("*.point") == []
    for tail, contents in intact.items():
        tail.write_bytes(contents)
    copy(first, directory, far)
    listed = far.objects("*.tail")
    garbage = listed[0].with_name("1.1.00000000000000ff.tail")
    garbage.write_bytes(b"of a copy that was killed")
    assert copy(first, directory, far)["copied_bytes"] == 0 and far.objects("*.tail") == listed
    # Once another cluster uses the bucket, it may borrow any object.
    garbage.write_bytes(b"")
    start(far.url).run("backup restore --yes")
    wait_for("it has claimed its folder", lambda: far.objects("claims/[0-9a-f]*"))
    copy(first, directory, far)
    assert garbage.exists()


def test_an_object_that_was_cut_short_stops_a_restore_until_the_copy_has_replaced_it(directory, start, tmp_path):
    first, far = start(directory.url), Directory(tmp_path / "far")
    first.create_topic("orders", 1)
    write(first, "orders", values(0, 100))
    first.run("cluster set backup.enable=true")
    first.run("backup create")
    copy(first, directory, far)
    for tail in far.objects("*.tail"):
        os.truncate(tail, tail.stat().st_size // 2)
    second = start(far.url)
    assert "is incomplete" in second.attempt("backup restore --yes").stderr
    copy(first, directory, far)
    second.run("backup restore --yes")
    assert read(second, "orders") == values(0, 100)
