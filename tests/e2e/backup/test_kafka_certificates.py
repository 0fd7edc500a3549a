"""`kafka move --legacy-certificates` against a server that only shakes hands. Its certificates are made as Kafka's manual says."""

import re
import shutil
import socket
import ssl
import subprocess
import threading
import time
from contextlib import suppress

import pytest
from harness import wait_for

COMMANDS = """
for name in ca other; do openssl req -x509 -newkey rsa:2048 -nodes -days 1 -keyout $name.key -out $name.pem -subj /CN=ca; done
openssl genrsa -out key.pem 2048
sign() {  # name, common name, issuer, its key, days, extensions
    openssl req -new -key key.pem -subj "/CN=$2" | openssl x509 -req -CA $3.pem -CAkey $4 -days $5 -out $1.pem ${6:+-extfile <(echo $6)}
}
sign old localhost ca ca.key 1
sign new localhost ca ca.key 1 basicConstraints=CA:FALSE
sign stranger elsewhere ca ca.key 1
sign listed localhost ca ca.key 1 subjectAltName=DNS:elsewhere
sign foreign localhost other other.key 1
sign expired localhost ca ca.key 0
sign middle middle ca ca.key 1 basicConstraints=CA:TRUE
sign chained localhost middle key.pem 1 && cat middle.pem >> chained.pem
sign forged localhost stranger key.pem 1 && cat stranger.pem >> forged.pem
"""
# The server closes the connection after the handshake.
ACCEPTED = "closed the connection|reset by peer|Broken pipe"
OUTCOMES = {
    "old": ACCEPTED, "new": ACCEPTED, "chained": ACCEPTED, "stranger": "not valid for 'localhost'", "listed": "not valid for 'localhost'",
    "foreign": "not known here", "forged": "not known here", "expired": "has expired",
}


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_old_forms_pass_only_with_the_option_and_from_the_right_authority(directory, start, tmp_path, version):
    if not shutil.which("openssl"):
        pytest.skip("openssl is not installed")
    subprocess.run(["bash", "-ec", COMMANDS], cwd=tmp_path, check=True, capture_output=True)
    made_at, nodes = time.time(), start(directory.url)
    wait_for("one certificate has expired", lambda: time.time() > made_at + 1)

    def error_with(certificate, *options):
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tmp_path / "ca.pem")
        context.load_cert_chain(tmp_path / f"{certificate}.pem", tmp_path / "key.pem")
        context.maximum_version = version
        # Like Kafka, the server accepts a client's certificate of version 1.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.verify_mode = ssl.CERT_REQUIRED if "--key" in options else ssl.CERT_NONE

        def serve():
            with suppress(OSError), context.wrap_socket(listener.accept()[0], server_side=True) as connection:
                connection.recv(1000)

        with socket.create_server(("127.0.0.1", 0)) as listener:
            threading.Thread(target=serve, daemon=True).start()
            words = f"kafka move --from localhost:{listener.getsockname()[1]} --bucket {directory.url} --dry-run --ca"
            return nodes.attempt(words, tmp_path / "ca.pem", *options).stderr

    for certificate, outcome in OUTCOMES.items():
        assert "needs --legacy-certificates" in error_with(certificate), certificate
        assert re.search(outcome, error := error_with(certificate, "--legacy-certificates")), (certificate, error)
    identity = ["--certificate", tmp_path / "old.pem", "--key", tmp_path / "key.pem"]
    assert re.search(ACCEPTED, error_with("old", "--legacy-certificates", *identity))
