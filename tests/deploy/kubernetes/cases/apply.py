"""The Job that runs `highwater apply`."""

import json
from pathlib import Path

from runner import readme
from runner.checks import expect, expect_equal, output
from runner.release import Release


def files_in_the_values_reach_the_cluster(release: Release) -> None:
    def partitions() -> int:
        return len(release.ask("topic", "describe", "orders")["partitions"])

    before = release.processes()
    expect("orders" in readme.follow("Topics and users"), "the Job's log does not name the topic")
    expect_equal(partitions(), 6, "partitions")
    password = Path("billing.password").read_text().strip()
    ca = Path("highwater-secrets/ca.pem").read_text()
    login = {"servers": ["highwater-client:7400"], "user": "billing", "password": password, "ca": ca}
    Path("billing.toml").touch(0o600)
    Path("billing.toml").write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in login.items()))
    output("highwater", "--profile", "billing.toml", "consume", "orders", "--until-end")

    # More partitions move keys, so they count as destructive.
    readme.VALUES.write_text(readme.VALUES.read_text().replace("partitions = 6", "partitions = 7"))
    expect("highwater-apply" in readme.refused(readme.upgrade_command()), "Helm does not name the Job")
    expect(
        "--allow-destructive" in output("kubectl", "logs", "job/highwater-apply", "--container", "apply"),
        "the log names no way out",
    )
    expect_equal(partitions(), 6, "partitions after a refusal")
    readme.shell(f"{readme.upgrade_command()} --set apply.allowDestructive=true")
    expect_equal(partitions(), 7, "partitions with allowDestructive")
    expect_equal(release.processes(), before, "the nodes")
