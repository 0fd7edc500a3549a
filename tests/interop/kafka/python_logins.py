"""Sends records with each of Python's Kafka clients, as a user who may write to "orders" but not to "salaries".

Call ./python-logins, which sets everything up. The argument is the file with the user's login.
"""

import runpy
import sys
from typing import Any

from confluent_kafka import Producer
from kafka import KafkaProducer
from kafka.errors import TopicAuthorizationFailedError

PATIENCE = 60

# The error for each topic, or None if the record was written.
Outcomes = dict[str, object]


def write_with_kafka_python(login: dict[str, Any]) -> Outcomes:
    producer = KafkaProducer(**login["LOGIN"])
    outcomes: Outcomes = {}
    for topic in ["orders", "salaries"]:
        try:
            producer.send(topic, b"by kafka-python").get(timeout=PATIENCE)
            outcomes[topic] = None
        except TopicAuthorizationFailedError as error:
            outcomes[topic] = error
    return outcomes


def write_with_librdkafka(login: dict[str, Any]) -> Outcomes:
    """Like write_with_kafka_python, with the other hash function."""
    arguments = login["LOGIN"]
    producer = Producer({
        "bootstrap.servers": arguments["bootstrap_servers"],
        "security.protocol": arguments["security_protocol"],
        "sasl.mechanisms": "SCRAM-SHA-512",
        "sasl.username": arguments["sasl_plain_username"],
        "sasl.password": arguments["sasl_plain_password"],
        "ssl.ca.pem": login["CA"],
    })
    outcomes: Outcomes = {}
    for topic in ["orders", "salaries"]:
        producer.produce(
            topic, b"by librdkafka", on_delivery=lambda error, message: outcomes.update({message.topic(): error})
        )
    if producer.flush(PATIENCE) > 0:
        sys.exit("librdkafka: no answer")
    return outcomes


def main() -> None:
    login = runpy.run_path(sys.argv[1])
    for write in [write_with_kafka_python, write_with_librdkafka]:
        outcomes = write(login)
        if outcomes["orders"] is not None or outcomes["salaries"] is None:
            sys.exit(f"{write.__name__}: {outcomes}")
        print(f"{write.__name__}: wrote to orders; salaries: {outcomes['salaries']}")


main()
