"""Interface through which the admin API, reports, health checks and metrics read the parts of a node."""

from typing import TYPE_CHECKING, Protocol

from palaver.admin import AdminApi
from palaver.doors import ProtocolAdapters
from palaver.doors.relay import RelayDoors
from palaver.node.admin_nodes import LinkedClusterAdminClient
from palaver.node.agents import AgentDispatcher
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.disk_watch import DiskWatch
from palaver.node.drain import NodeDrain
from palaver.node.engine_switch import EngineSwitch
from palaver.node.join_gate import JoinGate
from palaver.node.machine_drain import MachineDrain
from palaver.node.overload import OverloadMonitor
from palaver.node.port_retries import PortRetries
from palaver.node.reload import ReloadableParts, SettingsReloader
from palaver.node.state_lock import StateLock
from palaver.node.tick_pacer import TickPacer
from palaver.node.turn import TurnDriver
from palaver.observe import BackgroundSpanExporter, LoopLag
from palaver.observe.load import LoadMeter
from palaver.recording.finished_recordings import FinishedRecordings
from palaver.recording.recorders import RecorderManager
from palaver.records.ledger.writer import LedgerWriter
from palaver.settings.workers import Worker
from palaver.webhooks import WebhookService

if TYPE_CHECKING:
    from palaver.gateway.certificates.manager import CertificateManager
    from palaver.media import EmbeddedMediaNode


class NodeParts(ReloadableParts, Protocol):
    """Parts of a node, for code that concerns the whole node. `wiring.NodeComponents` creates them.

    A part is None if the node's settings disable the part.
    """

    name: str
    worker: Worker | None
    lag: LoopLag
    pacer: TickPacer
    load: LoadMeter
    overload: OverloadMonitor
    ports: PortRetries
    lock: StateLock | None
    disks: DiskWatch
    ledger_writer: LedgerWriter | None
    spans: BackgroundSpanExporter | None
    webhooks: WebhookService | None
    rooms: RoomRouterDriver | None
    gate: JoinGate | None
    media: EmbeddedMediaNode | None
    engine_switch: EngineSwitch
    certificates: CertificateManager | None
    doors: ProtocolAdapters
    relay_doors: RelayDoors
    drain: NodeDrain
    machine_drain: MachineDrain | None
    other_nodes: LinkedClusterAdminClient | None
    door_api: AdminApi
    recorders: RecorderManager
    finished_recordings: FinishedRecordings
    agents: AgentDispatcher
    turn: TurnDriver
    reloader: SettingsReloader
