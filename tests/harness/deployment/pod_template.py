"""PodTemplate: what a kubelet derives from the rendered Helm chart for a container, such as its user, variables and volumes."""

import os
import shutil
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from harness.clients.operator import ADMIN_TOKEN
from harness.deployment.chart import RELEASE, render
from harness.processes.settings import KEY_ID, SECRET
from palaver.cluster.membership.authority import Authority

NAME = RELEASE["Name"]
SERVICE = f"{NAME}-nodes.{RELEASE['Namespace']}.svc"
"""Host name of the headless service."""
Spec = Mapping[str, Any]
"""Entry of `containers` or `initContainers`."""


class VolumeMount(NamedTuple):
    folder: Path
    target: str
    is_read_only: bool


class PodTemplate:
    """Pods of one Helm release, with the two secrets of docs/kubernetes.md. Their volumes are folders in `directory`."""

    def __init__(self, directory: Path, **values: Any) -> None:
        self._directory = directory
        Authority.create(directory / "authority", "palaver")
        self._store("credentials", {f"auth.keys.{KEY_ID}": SECRET, "http.admin_token": ADMIN_TOKEN})
        self.upgrade(**values)

    def upgrade(self, **values: Any) -> None:
        """Render the chart for the pods that start from now on."""
        self.objects = render({"host": "call.example.org", "trustedProxies": ["10.0.0.0/8"], **values})
        self.pod = self.objects["StatefulSet", NAME]["spec"]["template"]["spec"]
        (self.container,) = self.pod["containers"]
        self._store("settings", self.objects["ConfigMap", NAME]["data"])

    def _store(self, volume: str, files: Mapping[str, str]) -> None:
        (self._directory / volume).mkdir(exist_ok=True)
        for name, text in files.items():
            (self._directory / volume / name).write_text(text)

    def prepare_volumes(self, pod: str) -> None:
        """Create the volumes for a start of a pod. Only the state remains from earlier starts."""
        group, volumes = self.pod["securityContext"]["fsGroup"], self._directory / "volumes" / pod
        (volumes / "state").mkdir(parents=True, exist_ok=True)
        _apply_fs_group(volumes / "state", group, is_read_only=False)
        for volume in self.pod["volumes"]:
            shutil.rmtree(folder := volumes / volume["name"], ignore_errors=True)
            folder.mkdir()
            if source := volume.get("secret") or volume.get("configMap"):
                for file in (self._directory / volume["name"]).iterdir():
                    Path(shutil.copy(file, folder)).chmod(source.get("defaultMode", 0o644))
            _apply_fs_group(folder, group, is_read_only=bool(source))

    def mounts_of(self, pod: str, container: Spec) -> list[VolumeMount]:
        volumes = self._directory / "volumes" / pod
        return [
            VolumeMount(volumes / mount["name"], mount["mountPath"], mount.get("readOnly", False))
            for mount in container["volumeMounts"]
        ]

    def user_of(self, container: Spec) -> str:
        """Return the user of a container as UID:GID."""
        return "{runAsUser}:{runAsGroup}".format_map(self.pod["securityContext"] | container["securityContext"])


def variables_of(container: Spec, address: str) -> dict[str, str]:
    """Return the environment of a container in a pod with this address, whose machine has the same address and no labels."""
    fields = {"status.podIP": address, "status.hostIP": address}
    return {
        entry["name"]: entry["value"]
        if "value" in entry
        else fields.get(entry["valueFrom"]["fieldRef"]["fieldPath"], "")
        for entry in container.get("env", ())
    }


def _apply_fs_group(volume: Path, group: int, *, is_read_only: bool) -> None:
    """Give a group access to all files of a volume, even private ones, as a kubelet does at each start of a pod."""
    access = 0o440 if is_read_only else 0o660
    for path in (volume, *volume.rglob("*")):
        os.chown(path, -1, group)
        path.chmod(path.stat().st_mode | access | (stat.S_ISGID | 0o110 if path.is_dir() else 0))
