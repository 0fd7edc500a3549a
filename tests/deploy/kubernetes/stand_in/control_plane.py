"""Starts the real etcd, API server, controller manager and scheduler. They end with the namespace."""

import json
import os
import subprocess
from pathlib import Path

from runner.checks import expect, output, until
from stand_in import api, network

# In memory, so that etcd's syncs do not compete with those of the nodes.
STATE = Path("/run/control-plane")
# Used by the API server, and by the server for `kubectl exec`.
KEY = STATE / "key.pem"
CERTIFICATE = STATE / "certificate.pem"
CONTROLLERS = [
    "statefulset",
    "job",
    "endpointslice",
    "garbagecollector",
    "serviceaccount",
    "disruption",
    "persistentvolume-binder",
    "pvc-protection",
    "pv-protection",
]


def start(logs: Path) -> None:
    def spawn(*command: str) -> subprocess.Popen[bytes]:
        with (logs / f"{command[0]}.log").open("w") as log:
            return subprocess.Popen(command, stdout=log, stderr=log)

    kubeconfig = _write_credentials()
    spawn(
        "etcd",
        f"--data-dir={STATE}/etcd",
        "--listen-client-urls=http://127.0.0.1:2379",
        "--advertise-client-urls=http://127.0.0.1:2379",
    )
    server = spawn(
        "kube-apiserver",
        "--etcd-servers=http://127.0.0.1:2379",
        f"--secure-port={api.PORT}",
        f"--advertise-address={network.BRIDGE}",
        f"--service-cluster-ip-range={network.SERVICES}",
        f"--tls-cert-file={CERTIFICATE}",
        f"--tls-private-key-file={KEY}",
        f"--token-auth-file={STATE}/tokens",
        f"--service-account-key-file={KEY}",
        f"--service-account-signing-key-file={KEY}",
        "--service-account-issuer=test",
        "--kubelet-preferred-address-types=InternalIP",
        # This would taint each new machine until a kubelet reports.
        "--disable-admission-plugins=TaintNodesByCondition",
        # The first copies a machine's zone to its pods, and is on by default from 1.35.
        # Without the second, `kubectl exec` reaches streams.py as a WebSocket, which is simpler than SPDY.
        "--feature-gates=PodTopologyLabelsAdmission=true,TranslateStreamCloseWebsocketRequests=false",
    )
    until("the API server is ready", lambda: server.poll() is not None or _is_ready())
    expect(server.poll() is None, "the API server has ended: " + (logs / "kube-apiserver.log").read_text()[-2000:])
    alone = [f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0"]
    spawn("kube-controller-manager", *alone, f"--controllers={','.join(CONTROLLERS)}", "--pvclaimbinder-sync-period=2s")
    spawn("kube-scheduler", *alone)


def _write_credentials() -> Path:
    STATE.mkdir()
    output(
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-subj",
        "/CN=test",
        "-addext",
        "subjectAltName=IP:127.0.0.1",
        "-keyout",
        KEY,
        "-out",
        CERTIFICATE,
    )
    (STATE / "tokens").write_text(f"{api.TOKEN},admin,admin,system:masters\n")
    cluster = {"server": f"https://127.0.0.1:{api.PORT}", "certificate-authority": str(CERTIFICATE)}
    kubeconfig = Path(os.environ["KUBECONFIG"])
    kubeconfig.touch(0o600)
    kubeconfig.write_text(
        json.dumps(
            {
                "apiVersion": "v1",
                "kind": "Config",
                "current-context": "test",
                "clusters": [{"name": "test", "cluster": cluster}],
                "users": [{"name": "test", "user": {"token": api.TOKEN}}],
                "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            }
        )
    )
    return kubeconfig


def _is_ready() -> bool:
    try:
        with api.request("GET", "/readyz") as response:
            return response.status == 200
    except OSError:
        return False
