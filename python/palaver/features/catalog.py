"""List of the features that every node has."""

from palaver.features.agents.feature import Agents
from palaver.features.app_methods.feature import AppMethods
from palaver.features.app_methods.methods import AppCallRunner, OnceRunner, run_always, run_without_limits
from palaver.features.leases.feature import Leases
from palaver.features.leases.handler import LeaseVoters
from palaver.features.livekit_data.feature import LiveKitData
from palaver.features.recording.feature import Recordings
from palaver.signaling.plane import SignalingPlane


def register_features(
    plane: SignalingPlane,
    voters: LeaseVoters | None = None,
    run_app: AppCallRunner = run_without_limits,
    run_once: OnceRunner = run_always,
) -> None:
    """Add all features to a plane that has no rooms yet. `voters` is None for a node without a cluster."""
    plane.add_feature(Recordings(plane))
    plane.add_feature(Agents(plane))
    plane.add_feature(Leases(plane.sessions, voters))
    plane.add_feature(LiveKitData(plane.sessions))
    plane.add_feature(AppMethods(plane.router, run_app, run_once))
    plane.router.check_complete()
