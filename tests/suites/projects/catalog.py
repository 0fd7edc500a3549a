"""All suites, by name."""

from . import franz_go, kafka_go, kafka_python, kafkajs, librdkafka, node_rdkafka, rust_rdkafka, sarama

SUITES = {
    project.SUITE.name: project.SUITE
    for project in [franz_go, kafka_go, kafka_python, kafkajs, librdkafka, node_rdkafka, rust_rdkafka, sarama]
}
