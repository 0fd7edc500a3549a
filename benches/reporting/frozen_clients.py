"""Clients that ask for many records and never read them. They use plain sockets, because a library would go on reading."""

import socket
import struct

FETCH_BYTES = 50 << 20
# More than any handshake or error takes.
RECORDS_BYTES_MIN = 4096


def grpc_fetch(link: socket.socket, topic: str, partition: int) -> None:
    """Asks for decoded records. The HTTP/2 windows keep their default of 64 KiB."""
    def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload

    # FetchRequest { partitions: [{ topic, partition }], max_bytes, format: RECORD_FORMAT_RECORDS }
    source = b"\x0a" + short(topic.encode()) + b"\x18" + varint(partition)
    request = b"\x0a" + short(source) + b"\x20" + varint(FETCH_BYTES) + b"\x28\x02"
    fields = {
        b":method": b"POST", b":scheme": b"http", b":authority": b"127.0.0.1", b":path": b"/highwater.v1.LogService/Fetch",
        b"content-type": b"application/grpc", b"te": b"trailers",
    }
    data, headers, settings, end_stream, end_headers = 0, 1, 4, 1, 4
    link.sendall(
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(settings, 0, 0, b"")
        + frame(headers, end_headers, 1, b"".join(b"\0" + short(name) + short(value) for name, value in fields.items()))
        + frame(data, end_stream, 1, b"\0" + long(request))
    )


def kafka_fetch(link: socket.socket, topic: str, partition: int) -> None:
    header = struct.pack(">hhih", 1, 4, 0, -1)  # Fetch v4, without a client id.
    limits = struct.pack(">iiiib", -1, 0, 1, FETCH_BYTES, 0)
    source = struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">iiqi", 1, partition, 0, FETCH_BYTES)
    link.sendall(long(header + limits + source))


def amqp_consume(link: socket.socket, queue: str) -> None:
    """Consumes without a prefetch limit and without heartbeats."""
    def method(channel: int, class_id: int, method_id: int, arguments: bytes) -> bytes:
        return struct.pack(">BH", 1, channel) + long(struct.pack(">HH", class_id, method_id) + arguments) + b"\xce"

    start_ok = method(0, 10, 11, long(b"") + short(b"PLAIN") + long(b"\0guest\0guest") + short(b"en_US"))
    tune_ok = method(0, 10, 31, struct.pack(">HIH", 1, 128 << 10, 0))
    open_connection, open_channel = method(0, 10, 40, short(b"/") + bytes(2)), method(1, 20, 10, short(b""))
    consume = method(1, 60, 20, bytes(2) + short(queue.encode()) + short(b"frozen") + b"\0" + long(b""))
    with link.makefile("rb") as replies:
        for step in [b"AMQP\0\0\x09\x01", start_ok, tune_ok + open_connection, open_channel]:
            link.sendall(step)
            payload_bytes = int.from_bytes(replies.read(7)[3:])
            replies.read(payload_bytes + 1)
    link.sendall(consume)


def has_records(link: socket.socket) -> bool:
    """Returns whether the node has begun to send records. A request that it has refused puts no load on it."""
    link.setblocking(False)
    try:
        return len(link.recv(RECORDS_BYTES_MIN, socket.MSG_PEEK)) == RECORDS_BYTES_MIN
    except OSError:
        return False


def short(content: bytes) -> bytes:
    """Adds the length in one byte. Below 127 bytes, Protobuf, HPACK and AMQP agree on this form."""
    assert len(content) < 127
    return bytes([len(content)]) + content


def long(content: bytes) -> bytes:
    return len(content).to_bytes(4) + content


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)
