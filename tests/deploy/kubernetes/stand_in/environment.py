"""Computes the variables of a container, and expands $(NAME)."""

import re

from stand_in.api import Object
from stand_in.volumes import Volumes

# As in deploy/Dockerfile.
OF_IMAGE = {"HIGHWATER_DATA_DIR": "/var/lib/highwater"}


def variables(pod: Object, container: Object, volumes: Volumes) -> dict[str, str]:
    found = dict(OF_IMAGE)
    for source in container.get("envFrom", []):
        secret = volumes.files(pod["metadata"]["namespace"], {"secret": source["secretRef"]})
        found |= {name: data.decode() for name, data in secret.items()}
    for variable in container.get("env", []):
        if "valueFrom" in variable:
            label = variable["valueFrom"]["fieldRef"]["fieldPath"].removeprefix("metadata.labels['").removesuffix("']")
            found[variable["name"]] = pod["metadata"]["labels"].get(label, "")
        else:
            found[variable["name"]] = expand(variable.get("value", ""), found)
    return found


def expand(text: str, known: dict[str, str]) -> str:
    return re.sub(r"\$\$|\$\((\w+)\)", lambda match: known.get(match[1], match[0]) if match[1] else "$", text)
