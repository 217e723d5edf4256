"""Subsystems that serve a node's clients, for code that concerns the whole node: reports, health checks, metrics and reloads."""

from dataclasses import dataclass

from palaver.gateway import ClientGateway
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.membership import Membership
from palaver.node.subsystems.clients import Clients
from palaver.node.subsystems.doors import Doors
from palaver.node.subsystems.events import Events
from palaver.node.subsystems.media import Media
from palaver.node.subsystems.recording import Recording
from palaver.node.subsystems.runtime import Runtime
from palaver.node.subsystems.signaling import Signaling
from palaver.node.subsystems.storage import Storage
from palaver.settings import LiveSettings
from palaver.signaling.plane import SignalingPlane


@dataclass(frozen=True, eq=False, repr=False)
class NodeParts:
    """Finished subsystems in the order of their creation, and shortcuts to the components that most readers need."""

    runtime: Runtime
    storage: Storage
    signaling: Signaling
    events: Events
    media: Media
    clients: Clients
    recording: Recording
    doors: Doors

    @property
    def live(self) -> LiveSettings:
        return self.runtime.live

    @property
    def plane(self) -> SignalingPlane:
        return self.signaling.plane

    @property
    def rooms(self) -> RoomRouterDriver | None:
        return self.signaling.rooms

    @property
    def cluster(self) -> Membership | None:
        return self.signaling.cluster

    @property
    def gateway(self) -> ClientGateway:
        return self.clients.gateway
