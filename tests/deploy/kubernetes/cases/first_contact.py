"""A program that greets HOST as a RabbitMQ client and as a Kafka client, and prints the brokers that it can reach.

first_contact.py PROFILE HOST
"""

import io
import socket
import ssl
import struct
import sys
import tempfile
import tomllib
from pathlib import Path

METADATA = 3
CONNECTION_START = (10, 10)


def main(profile: Path, host: str) -> None:
    login = tomllib.loads(profile.read_text())
    context = ssl.create_default_context(cadata=login["ca"])
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(login["certificate"] + login["key"])
        file.flush()
        context.load_cert_chain(file.name)

    with _connect(context, host, 5672) as connection:
        connection.sendall(b"AMQP\x00\x00\x09\x01")
        assert struct.unpack("!7xHH", connection.makefile("rb").read(11)) == CONNECTION_START
    brokers = _brokers(context, host, 9094)
    for broker, port in brokers:
        assert _brokers(context, broker, port) == brokers
        print(f"{broker}:{port}")


def _connect(context: ssl.SSLContext, host: str, port: int) -> ssl.SSLSocket:
    return context.wrap_socket(socket.create_connection((host, port), timeout=30), server_hostname=host)


def _brokers(context: ssl.SSLContext, host: str, port: int) -> list[tuple[str, int]]:
    # Version 4, with no client id and no topics.
    request = struct.pack("!hhihi?", METADATA, 4, 1, -1, 0, False)
    with _connect(context, host, port) as connection:
        connection.sendall(struct.pack("!i", len(request)) + request)
        stream = connection.makefile("rb")
        answer = io.BytesIO(stream.read(int.from_bytes(stream.read(4), "big")))

    def number(size: int) -> int:
        return int.from_bytes(answer.read(size), "big", signed=True)

    answer.read(8)  # The correlation id and the throttle time.
    brokers = []
    for _ in range(number(4)):
        number(4)  # The id.
        brokers.append((answer.read(number(2)).decode(), number(4)))
        answer.read(max(number(2), 0))  # The rack.
    return sorted(brokers)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
