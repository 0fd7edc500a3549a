"""Records what Python's AMQP clients send, in the folder of this file.

- methods.txt has every method as pika encodes it, and how Rust prints the decoded method.
- pika.bin and py-amqp.bin have all bytes of a connection to the server in this script.
"""
import datetime
import decimal
import inspect
import pathlib
import socket
import threading

import amqp
import pika
from pika import frame, spec

FOLDER = pathlib.Path(__file__).parent
PORT = 25672
FRAME_BYTES_MAX = 8192

CLASSES = [spec.Connection, spec.Channel, spec.Access, spec.Exchange, spec.Queue, spec.Basic, spec.Confirm, spec.Tx]
BITS_WITHOUT_DEFAULT = {"active", "redelivered"}
LONG_STRINGS = {"mechanisms", "locales", "challenge", "channel_id"}
SECRETS = {"response", "new_secret"}
TABLES = {"server_properties", "client_properties", "arguments"}


def argument(method, name, number, set_bit):
    """Returns a value that occurs only in this argument of the method, and how Rust prints it."""
    if is_bit(method, name):
        return name == set_bit, str(name == set_bit).lower()
    if f"self.{name} = _PACK_" in inspect.getsource(method.decode):
        return number, str(number)
    if name in TABLES:
        return {name: True}, f'{{"{name}": Bool(true)}}'
    if name in SECRETS:
        return name, "Secret"
    return name, f'b"{name}"' if name in LONG_STRINGS else f'"{name}"'


def is_bit(method, name):
    return isinstance(getattr(method(), name), bool) or name in BITS_WITHOUT_DEFAULT


def write_methods():
    """Writes a line for each method, or for each of its bits."""
    lines = []
    for method in (value for owner in CLASSES for value in vars(owner).values() if isinstance(value, type)):
        names = list(vars(method()))
        for set_bit in [name for name in names if is_bit(method, name)] or [None]:
            arguments = {name: argument(method, name, number, set_bit) for number, name in enumerate(names, 1)}
            encoded = method(**{name: value for name, (value, _) in arguments.items()}).encode()
            printed = ", ".join(f"{name}: {text}" for name, (_, text) in arguments.items())
            rust = method.NAME.replace(".", "") + (f" {{ {printed} }}" if printed else "")
            lines.append(f"{method.INDEX:08x}{b''.join(encoded).hex()} {rust}\n")
    (FOLDER / "methods.txt").write_text("".join(lines).replace("global_qos", "global"))


class Server(threading.Thread):
    """Accepts one connection, keeps all its bytes, and answers each method that a client waits for."""

    def __init__(self):
        super().__init__(daemon=True)
        self.listener = socket.create_server(("127.0.0.1", PORT))
        self.received = b""
        self.confirmed = {}
        self.missing = {}
        self.start()

    def run(self):
        self.socket, _ = self.listener.accept()
        self.listener.close()
        self.received = self.socket.recv(8, socket.MSG_WAITALL)
        capabilities = {"basic.nack": True, "exchange_exchange_bindings": True, "publisher_confirms": True}
        self.send(0, spec.Connection.Start(0, 9, {"capabilities": capabilities}, "PLAIN", "en_US"))
        position = len(self.received)
        while received := self.socket.recv(65536):
            self.received += received
            while (decoded := frame.decode_frame(self.received, position))[1]:
                position += decoded[0]
                self.answer(decoded[1])

    def send(self, channel, method, *content):
        frames = [frame.Method(channel, method), *content]
        self.socket.sendall(b"".join(each.marshal() for each in frames))

    def answer(self, found):
        channel = found.channel_number
        if isinstance(found, frame.Method):
            self.answer_method(channel, found.method)
            return
        if isinstance(found, frame.Header):
            self.missing[channel] = found.body_size
        else:
            self.missing[channel] -= len(found.fragment)
        if self.missing[channel] == 0:
            self.confirmed[channel] = self.confirmed.get(channel, 0) + 1
            self.send(channel, spec.Basic.Ack(self.confirmed[channel]))

    def answer_method(self, channel, method):
        owner, name = method.NAME.split(".")
        if isinstance(method, spec.Connection.StartOk):
            self.send(0, spec.Connection.Tune(100, FRAME_BYTES_MAX, 0))
        elif isinstance(method, spec.Basic.Get):
            self.send(channel, spec.Basic.GetEmpty())
        elif method.synchronous:
            reply = getattr(getattr(spec, owner), name + "Ok")()
            for argument in vars(reply):
                setattr(reply, argument, getattr(method, argument, 0 if argument.endswith("count") else ""))
            self.send(channel, reply)
        if isinstance(method, spec.Basic.Consume):
            for tag in range(1, 4):
                header = frame.Header(channel, 2, spec.BasicProperties())
                self.send(channel, spec.Basic.Deliver(method.consumer_tag, tag, False, "", "queue"), header, frame.Body(channel, b"hi"))

    def save(self, name):
        self.join(10)
        (FOLDER / name).write_bytes(self.received)


VALUES = {
    "bool": True,
    "int": -1,
    "long": 2**40,
    "float": 1.5,
    "decimal": decimal.Decimal("-1.25"),
    "text": "größer",
    "time": datetime.datetime(2020, 1, 2, 3, 4, 5),
    "table": {"inner": {"deep": 1}},
    "array": [1, "two", [None]],
    "void": None,
}


def record_pika():
    server = Server()
    connection = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", PORT))
    channel = connection.channel()
    channel.exchange_declare("exchange", "topic", durable=True, arguments={**VALUES, "bytes": b"\x00\xff"})
    channel.exchange_bind("exchange", "source", "key.*")
    channel.queue_declare("queue", durable=True, arguments={"x-max-priority": 10, "x-message-ttl": 60000})
    channel.queue_bind("queue", "exchange", "key.#")
    channel.confirm_delivery()
    texts = ["correlation", "reply", "1000", "message", 1_600_000_000, "type", "guest", "app", "cluster"]
    properties = pika.BasicProperties("text/plain", "utf-8", VALUES, 2, 5, *texts)
    channel.basic_publish("exchange", "key.1", b"hello", properties, mandatory=True)
    channel.basic_publish("", "queue", b"")
    channel.basic_publish("", "queue", bytes(range(256)) * 40)
    channel.basic_qos(prefetch_count=10)
    deliveries = []
    tag = channel.basic_consume("queue", lambda *delivery: deliveries.append(delivery), consumer_tag="consumer")
    while len(deliveries) < 3:
        connection.process_data_events(1)
    channel.basic_ack(1, multiple=True)
    channel.basic_nack(2, requeue=False)
    channel.basic_reject(3)
    channel.basic_cancel(tag)
    channel.basic_get("queue")
    channel.basic_recover(requeue=True)
    channel.queue_purge("queue")
    channel.queue_unbind("queue", "exchange", "key.#")
    channel.queue_delete("queue", if_empty=True)
    channel.exchange_unbind("exchange", "source", "key.*")
    channel.exchange_delete("exchange", if_unused=True)
    channel.close()
    channel = connection.channel()
    channel.tx_select()
    channel.tx_commit()
    channel.tx_rollback()
    connection.close()
    server.save("pika.bin")


def record_py_amqp():
    server = Server()
    connection = amqp.Connection(f"127.0.0.1:{PORT}", heartbeat=0)
    connection.connect()
    channel = connection.channel()
    channel.exchange_declare("exchange", "direct", arguments=VALUES)
    channel.queue_declare("queue", arguments={"x-expires": 2**33})
    channel.queue_bind("queue", "exchange", "key")
    message = amqp.Message("hello", application_headers=VALUES, delivery_mode=2, content_type="application/json")
    channel.basic_publish_confirm(message, "exchange", "key")
    channel.basic_publish_confirm(amqp.Message(bytes(10_000)), "exchange", "key")
    connection.close()
    server.save("py-amqp.bin")


write_methods()
record_pika()
record_py_amqp()
