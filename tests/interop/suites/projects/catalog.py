"""All suites, by name."""

from . import amqpstorm, franz_go, kafka_go, kafka_python, kafkajs, librdkafka, node_rdkafka, rabbit_hole, rust_rdkafka, sarama

SUITES = {
    project.SUITE.name: project.SUITE
    for project in [amqpstorm, franz_go, kafka_go, kafka_python, kafkajs, librdkafka, node_rdkafka, rabbit_hole, rust_rdkafka, sarama]
}
# The suites of RabbitMQ's management API.
MANAGEMENT = [amqpstorm.SUITE.name, rabbit_hole.SUITE.name]
