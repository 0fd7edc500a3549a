"""Prepares the folders of a pod's volumes, with the owners, modes and links that a kubelet gives them."""

import base64
import itertools
import os
import shutil
from pathlib import Path

from runner.checks import output
from stand_in.api import Mirror, Object
from stand_in.claims import Claims


class Missing(Exception):
    """The pod has to wait for an object."""


class Volumes:
    def __init__(self, claims: Claims) -> None:
        self._claims = claims
        self._secrets = Mirror("/api/v1/secrets")
        self._config_maps = Mirror("/api/v1/configmaps")
        self._written: dict[Path, dict[str, bytes]] = {}
        self._versions = itertools.count()

    def prepare(self, pod: Object, folder: Path) -> dict[str, Path]:
        """Returns the folder of each volume. A later call brings secrets and config maps up to date."""
        namespace, group = pod["metadata"]["namespace"], pod["spec"]["securityContext"].get("fsGroup", 0)
        folders = {}
        for volume in pod["spec"]["volumes"]:
            name = volume["name"]
            if claim := volume.get("persistentVolumeClaim"):
                if not (disk := self._claims.folder_of(namespace, claim["claimName"])):
                    raise Missing(claim["claimName"])
                if disk.stat().st_gid != group:
                    output("chgrp", "--recursive", str(group), disk)
                    output("chmod", "--recursive", "g+rwXs", disk)
                folders[name] = disk
            elif "emptyDir" in volume:
                folders[name] = folder / name
                folders[name].mkdir(parents=True, exist_ok=True)
                os.chown(folders[name], 0, group)
                folders[name].chmod(0o2777)
            else:
                sources = volume["projected"]["sources"] if "projected" in volume else [volume]
                files = {path: data for source in sources for path, data in self.files(namespace, source).items()}
                mode = (volume.get("projected") or volume.get("secret") or volume["configMap"])["defaultMode"]
                folders[name] = folder / name
                self._write(folders[name], files, mode, group)
        return folders

    def files(self, namespace: str, source: Object) -> dict[str, bytes]:
        """Returns the contents of {"secret": …} or {"configMap": …}."""
        is_secret = "secret" in source
        reference = source["secret" if is_secret else "configMap"]
        name = reference.get("secretName") or reference["name"]
        found = (self._secrets if is_secret else self._config_maps).find(namespace, name)
        if not found and not reference.get("optional"):
            raise Missing(name)
        data = {
            key: base64.b64decode(text) if is_secret else text.encode()
            for key, text in (found or {}).get("data", {}).items()
        }
        return {item["path"]: data[item["key"]] for item in reference["items"]} if "items" in reference else data

    def _write(self, folder: Path, files: dict[str, bytes], mode: int, group: int) -> None:
        """Each file is a link through the link `..data`, so that all files change at once."""
        before = self._written.get(folder, {})
        if before == files:
            return
        old, new = (folder / "..data").resolve(), folder / f"..{next(self._versions)}"
        new.mkdir(parents=True)
        for name, data in files.items():
            (new / name).write_bytes(data)
            (new / name).chmod(mode)
            os.chown(new / name, 0, group)
        (folder / "..next").symlink_to(new.name)
        (folder / "..next").replace(folder / "..data")
        for name in files.keys() - before.keys():
            (folder / name).symlink_to(f"..data/{name}")
        for name in before.keys() - files.keys():
            (folder / name).unlink()
        if before:
            shutil.rmtree(old)
        self._written[folder] = files
