"""ChartPods: the containers of the rendered Helm chart at a ContainerEngine, without Kubernetes."""

from pathlib import Path
from typing import Any

from harness.deployment.container_engine import ContainerEngine
from harness.deployment.container_images import IMAGE
from harness.deployment.pod_template import NAME, SERVICE, PodTemplate, Spec, variables_of

NETWORK, PREFIX = "pods", "10.90.7"
PODS = {f"{NAME}-{number}": f"{PREFIX}.{number + 10}" for number in range(3)}
"""Address of each pod, by the name of the pod and of its node's container."""


class ChartPods:
    """Three pods in one network, each of which counts as a machine. Call `close` at the end."""

    def __init__(self, engine: ContainerEngine, directory: Path, **values: Any) -> None:
        self.engine = engine
        self._template = PodTemplate(directory, image={"repository": IMAGE, "tag": "latest"}, **values)
        engine.podman("network", "create", "--subnet", f"{PREFIX}.0/24", NETWORK)

    def start(self, pod: str, *options: str) -> None:
        """Run the init containers of a pod, and start its node. `options` are further arguments of `podman run`."""
        self._template.prepare_volumes(pod)
        for container in self._template.pod["initContainers"]:
            self.engine.podman("run", "--rm", *options, *self._arguments(pod, container))
        self.start_node(pod, *options)

    def start_node(self, pod: str, *options: str) -> None:
        """Start only the node's container, as a kubelet does after a crash."""
        self.engine.podman("run", "--detach", "--name", pod, *options, *self._arguments(pod, self._template.container))

    def stop(self) -> None:
        """Stop all nodes within their grace period, and remove their containers. Raise AssertionError unless all end cleanly."""
        self.engine.podman("stop", "--time", str(self._template.pod["terminationGracePeriodSeconds"]), *PODS)
        assert {self.engine.inspect(pod)["State"]["ExitCode"] for pod in PODS} == {0}
        self.engine.podman("rm", *PODS)

    def close(self) -> None:
        self.engine.podman("rm", "--force", "--time", "0", "--ignore", *PODS)
        self.engine.podman("network", "rm", NETWORK)

    def token(self, identity: str, room: str) -> str:
        return self.engine.podman(
            "exec", f"{NAME}-0", "palaver", "token", "--room", room, "--identity", identity
        ).strip()

    def probe(self, pod: str, kind: str) -> int:
        """Return the HTTP status of the probe "startup", "liveness" or "readiness"."""
        return self.engine.ask(PODS[pod], self._template.container[f"{kind}Probe"]["httpGet"]["path"]).status

    def _arguments(self, pod: str, container: Spec) -> list[str]:
        security, command = container["securityContext"], container.get("command", ())
        mounts = self._template.mounts_of(pod, container)
        return [
            *("--pull=never", "--no-healthcheck", f"--hostname={pod}", f"--user={self._template.user_of(container)}"),
            f"--network={NETWORK}:ip={PODS[pod]},alias={SERVICE}",
            f"--read-only={security['readOnlyRootFilesystem']}",
            f"--security-opt=no-new-privileges={not security['allowPrivilegeEscalation']}",
            *(f"--cap-drop={capability}" for capability in security["capabilities"]["drop"]),
            *(f"--env={name}={value}" for name, value in variables_of(container, PODS[pod]).items()),
            *(
                f"--volume={folder}:{target}:{'ro' if is_read_only else 'rw'}"
                for folder, target, is_read_only in mounts
            ),
            *(f"--entrypoint={program}" for program in command[:1]),
            *(container["image"], *command[1:], *container.get("args", ())),
        ]
