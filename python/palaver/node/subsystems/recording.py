"""Recorders of a node, and the recordings on its disk."""

from collections.abc import Iterator

from palaver.features.recording.feature import Recordings
from palaver.node.lifecycle import Close, Start, Step
from palaver.node.subsystems.clients import Clients
from palaver.node.subsystems.runtime import Runtime
from palaver.node.subsystems.signaling import Signaling
from palaver.recording.finished_recordings import FinishedRecordings
from palaver.recording.mixes import RecordingCluster
from palaver.recording.recorders import RecorderManager


class Recording:
    """Processes and files behind the rooms' feature `Recordings`."""

    def __init__(self, runtime: Runtime, signaling: Signaling, clients: Clients) -> None:
        plane, nodes, worker = signaling.plane, signaling.other_nodes, runtime.worker
        self.controller = plane.sessions.features.get(Recordings).controller
        has_other_disks = nodes is not None and not (worker and worker.invitation)
        self.recorders = RecorderManager(
            runtime.live,
            plane.sessions,
            clients.gateway,
            lambda: runtime.drain_state.is_on,
            signaling.door_api.execute,
            cluster=RecordingCluster(runtime.name, nodes.collect_replies if nodes else None, has_other_disks),
            records=plane.register,
            interrupted_id=self.controller.interrupted_id,
        )
        self.controller.use(self.recorders.backend)
        self.finished = FinishedRecordings(self.recorders.mixes, plane.invitations)

    def steps(self) -> Iterator[Step]:
        yield Step(Start.RUN, "recorders", self.recorders.run)
        yield Step(Close.STOP_SERVICES, "recorders", self.recorders.close)
