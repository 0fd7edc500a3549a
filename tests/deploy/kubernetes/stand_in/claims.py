"""Plays a driver for local disks: each claim gets a folder that only one machine can use."""

import shutil
from pathlib import Path

from stand_in import api
from stand_in.api import Mirror

DRIVER = "example.com/local"


class Claims:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._claims = Mirror("/api/v1/persistentvolumeclaims")
        folder.mkdir()
        api.call(
            "POST",
            "/apis/storage.k8s.io/v1/storageclasses",
            {
                "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
                "provisioner": DRIVER,
                "volumeBindingMode": "WaitForFirstConsumer",
            },
        )

    def folder_of(self, namespace: str, name: str) -> Path | None:
        claim = self._claims.find(namespace, name)
        return self._folder / claim["metadata"]["uid"] if claim else None

    def reconcile(self) -> None:
        for folder in self._folder.iterdir():
            if folder.name not in self._claims.by_uid:
                shutil.rmtree(folder)
        for claim in self._claims.all():
            metadata = claim["metadata"]
            machine = metadata.get("annotations", {}).get("volume.kubernetes.io/selected-node")
            folder = self._folder / metadata["uid"]
            if not machine or folder.exists():
                continue
            # Like a new file system, it belongs to root, so a node can write only if the pod has an fsGroup.
            (folder / "lost+found").mkdir(0o700, parents=True)
            on_machine = {
                "matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}]
            }
            api.call(
                "POST",
                "/api/v1/persistentvolumes",
                {
                    "metadata": {"name": folder.name},
                    "spec": {
                        "capacity": claim["spec"]["resources"]["requests"],
                        "accessModes": claim["spec"]["accessModes"],
                        "storageClassName": "local",
                        "local": {"path": str(folder)},
                        "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
                        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_machine]}},
                    },
                },
            )
