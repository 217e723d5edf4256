"""Creation of a node's subsystems, each from the finished ones that it uses."""

from contextlib import AsyncExitStack
from dataclasses import dataclass

from palaver.errors import StartError
from palaver.gateway import ClientGateway
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.engine_switch import EngineBuild
from palaver.node.media_host import EngineStarter
from palaver.node.membership import Membership
from palaver.node.subsystems.clients import Clients
from palaver.node.subsystems.doors import Doors
from palaver.node.subsystems.events import Events
from palaver.node.subsystems.media import Media
from palaver.node.subsystems.recording import Recording
from palaver.node.subsystems.runtime import Runtime
from palaver.node.subsystems.signaling import Signaling
from palaver.node.subsystems.storage import Storage
from palaver.recording.recorders import missing_packages
from palaver.settings import LiveSettings
from palaver.signaling.plane import SignalingPlane


@dataclass(frozen=True, eq=False, repr=False)
class NodeParts:
    """Finished subsystems in the order of their creation, for code that concerns the whole node, such as reports and reloads.

    The properties are shortcuts to the components that most readers need.
    """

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


def create_parts(runtime: Runtime, engine_build: EngineBuild | None, undo: AsyncExitStack) -> NodeParts:
    """Create the subsystems and lock the state directory, without serving yet. Raises StartError and SettingsError.

    `undo` receives the calls that free the subsystems, for the case that a later one raises.
    """
    if problem := missing_packages(runtime.live.recording):
        raise StartError(problem)
    storage = Storage(runtime, undo)
    engines = EngineStarter(
        runtime.live, runtime.name, runtime.worker, runtime.ports, undo, is_being_built=engine_build is not None
    )
    signaling = Signaling(runtime, storage, engines, undo)
    events = Events(runtime, storage, signaling)
    media = Media(runtime, signaling, engines, engine_build)
    clients = Clients(runtime, signaling, media)
    recording = Recording(runtime, signaling, clients)
    doors = Doors(runtime, signaling, media, clients, recording)
    return NodeParts(runtime, storage, signaling, events, media, clients, recording, doors)
