"""Answers the API server's requests for `kubectl logs` and `kubectl exec`."""

import base64
import hashlib
import json
import ssl
import struct
import subprocess
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

from runner.checks import in_background
from stand_in import control_plane, network
from stand_in.pod import Slot

PORT = 10250
# From RFC 6455.
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
BINARY, CLOSE, PONG = 2, 8, 10
# kubectl gives up after a minute without a pong.
KEEP_ALIVE_SECONDS = 5
# The first byte of each message names its channel.
STDOUT, STDERR, STATUS = 1, 2, 3


def serve(find: Callable[[str, str, str], Slot | None]) -> None:
    """`find` takes the names of a namespace, a pod and a container."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            url = urlsplit(self.path)
            _, action, namespace, pod, name = url.path.split("/")
            slot = find(namespace, pod, name)
            self.close_connection = True
            if action == "containerLogs" and slot and slot.log.exists():
                self.send_response(200)
                self.end_headers()
                self.wfile.write(slot.log.read_bytes())
            elif action == "exec" and slot and (container := slot.running()):
                Session(self).relay(container.execute(parse_qs(url.query)["command"]))
            else:
                self.send_error(404, "the container does not run")

        def log_message(self, format: str, *arguments: object) -> None:
            pass

    server = ThreadingHTTPServer((network.BRIDGE, PORT), Handler)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(control_plane.CERTIFICATE, control_plane.KEY)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    in_background(server.serve_forever)


class Session:
    """One `kubectl exec`, over a WebSocket. It takes no input, and sends the output when the command has ended."""

    def __init__(self, handler: BaseHTTPRequestHandler) -> None:
        self._handler = handler
        digest = hashlib.sha1((handler.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode()).digest()
        handler.send_response(101)
        handler.send_header("Upgrade", "websocket")
        handler.send_header("Connection", "Upgrade")
        handler.send_header("Sec-WebSocket-Accept", base64.b64encode(digest).decode())
        handler.send_header("Sec-WebSocket-Protocol", "v5.channel.k8s.io")
        handler.end_headers()

    def relay(self, process: subprocess.Popen[bytes]) -> None:
        for channel, data in zip((STDOUT, STDERR), self._wait(process)):
            self._send(BINARY, bytes([channel]) + data)
        failure = {
            "status": "Failure",
            "reason": "NonZeroExitCode",
            "details": {"causes": [{"reason": "ExitCode", "message": str(process.returncode % 256)}]},
        }
        self._send(
            BINARY, bytes([STATUS]) + json.dumps(failure if process.returncode else {"status": "Success"}).encode()
        )
        self._send(CLOSE, struct.pack("!H", 1000))
        # Closing a socket with unread data would reset the connection, and could lose the status.
        with suppress(OSError):
            self._handler.rfile.read()

    def _wait(self, process: subprocess.Popen[bytes]) -> tuple[bytes, bytes]:
        while True:
            try:
                return process.communicate(timeout=KEEP_ALIVE_SECONDS)
            except subprocess.TimeoutExpired:
                self._send(PONG, b"")

    def _send(self, kind: int, data: bytes) -> None:
        size = len(data)
        length = (
            bytes([size])
            if size < 126
            else struct.pack("!BH", 126, size)
            if size < 65536
            else struct.pack("!BQ", 127, size)
        )
        self._handler.wfile.write(bytes([0x80 | kind]) + length + data)
