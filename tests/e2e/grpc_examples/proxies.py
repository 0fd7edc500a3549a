"""nginx and HAProxy in front of the nodes, with Debian's timeouts and without health checks."""

from collections.abc import Callable, Sequence
from pathlib import Path

from harness import Cluster, debian_program, free_ports, skipped


def start_proxies(cluster: Cluster, report: Callable[[str], None]) -> dict[str, str]:
    """Returns the address of each proxy that this machine has, and reports the others. Clients retry until a proxy listens."""
    addresses, nodes = {}, cluster.addresses("grpc").split(",")
    for (name, configure), port in zip({"nginx": nginx, "haproxy": haproxy}.items(), free_ports(2)):
        if program := debian_program(name):
            addresses[name] = f"127.0.0.1:{port}"
            cluster.clients.start(name, [program, *configure(cluster.folder / f"{name}.conf", addresses[name], nodes)])
        else:
            report(skipped(f"the gRPC examples behind {name}", f"{name} is not installed"))
    return addresses


def nginx(file: Path, address: str, nodes: Sequence[str]) -> list[object]:
    # Only root may write to the default folders.
    folders = " ".join(f"{module}_temp_path nginx;" for module in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    file.write_text(f"""
        daemon off; master_process off; pid nginx.pid; error_log stderr;
        events {{}}
        http {{
            access_log off; {folders}
            upstream nodes {{ {" ".join(f"server {node};" for node in nodes)} }}
            server {{ listen {address} http2; location / {{ grpc_pass grpc://nodes; }} }}
        }}
    """)
    return ["-p", file.parent, "-c", file]


def haproxy(file: Path, address: str, nodes: Sequence[str]) -> list[object]:
    # By default, maxconn follows the limit on open files, and can take gigabytes in a container.
    file.write_text(f"""
        global
            maxconn 200
        listen nodes
            mode http
            timeout connect 5s
            timeout client 50s
            timeout server 50s
            bind {address} proto h2
    """ + "".join(f"server node-{number} {node} proto h2\n" for number, node in enumerate(nodes, 1)))
    return ["-db", "-f", file]
