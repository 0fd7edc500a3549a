"""A restore brings back nothing that was removed on purpose after its point."""

from harness import wait_for


def test_a_point_from_before_an_erasure_is_refused(directory, start):
    nodes = start(directory.url)
    nodes.run("cluster set backup.enable=true")
    for topic, config in [("accounts", "keyed=true"), ("users", "cleanup.policy=compact")]:
        nodes.run(f"topic create {topic} --config {config}")
        nodes.run(f"produce {topic} -K :", input="ada:London\nalan:Wilmslow\n")
        nodes.run("backup create")
        nodes.run(f"topic erase {topic} ada")
        assert f"keys were erased from {topic}" in nodes.attempt(f"topic restore {topic} --as {topic}-old").stderr
        nodes.run(f"topic restore {topic} --as {topic}-old --allow-erased-keys")
        nodes.run("backup create")
        nodes.run(f"topic restore {topic} --as {topic}-new")
        assert ["London" in nodes.run(f"consume {topic}-{age} --until-end") for age in ("old", "new")] == [True, False]


def test_a_deleted_user_stays_deleted_unless_the_operator_asks_for_it(directory, start):
    nodes = start(directory.url)
    nodes.run("cluster set backup.enable=true")
    for user in "ada", "mallory":
        nodes.run(f"user create {user} --read orders")
    nodes.run("cluster set super.users=User:eve")
    nodes.run("backup create")
    point = nodes.json("backup list")[-1]
    nodes.run("user delete mallory")
    wait_for("the deletion has caused a point", lambda: nodes.json("backup list")[-1] != point)
    nodes.run("cluster set --reset super.users")
    nodes.run("backup create")
    for flags, has_mallory in ("", False), (" --old-access", True):
        nodes.destroy()
        nodes.start()
        restored = nodes.attempt(f"backup restore --yes --from {point['cluster_id']} --point {point['number']}{flags}")
        assert restored.returncode == 0 and ("stay withdrawn" in restored.stderr) != has_mallory, restored.stderr
        access = nodes.run("user list") + nodes.run("acl list")
        assert "ada" in access and ("mallory" in access) == has_mallory
        assert ("User:eve" in nodes.run("cluster settings")) == has_mallory
