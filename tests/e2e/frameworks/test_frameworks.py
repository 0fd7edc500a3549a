"""Frameworks with their default settings survive the death of their node, and a topic or a queue that is created again.

Needs Linux; for kafkajs also node and npm, and for spring javac 25 or later and mvn.
"""

from contextlib import closing

import pytest
from harness import IS_QUICK, DevCluster

from frameworks import kafka_scenarios, rabbitmq_scenarios
from frameworks.trial import Trial

SCENARIOS = {
    f"{framework}, {fault}": scenario
    for framework, faults in (rabbitmq_scenarios.SCENARIOS | kafka_scenarios.SCENARIOS).items()
    for fault, scenario in faults.items()
}
# One for each protocol.
QUICK = ["celery, killed node", "librdkafka, killed leader"]


@pytest.mark.parametrize("name", QUICK if IS_QUICK else SCENARIOS)
def test_a_framework_works_again_after_a_fault(name, tmp_path):
    with DevCluster(tmp_path, 3) as cluster, closing(Trial(cluster)) as trial:
        print(SCENARIOS[name](trial))
