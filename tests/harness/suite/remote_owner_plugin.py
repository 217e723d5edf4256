"""Pytest plugin (`-p harness.suite.remote_owner_plugin`) that connects clients of a `Stage` to another node than the room's
owner."""

from typing import Any

import pytest

import harness.simulation.plane
from harness.simulation.nodes import Cluster, ClusterClient

INCOMPATIBLE_TESTS = {
    "test_join_that_knocks_at_a_locked_room_leaves_the_socket_authenticated": "the home node authenticates any valid token",
    "test_join_with_invalid_producers_does_not_replace_the_existing_session": "likewise",
    "test_token_revoked_after_auth_cannot_join_or_resume": "the owner refuses it with the connection, not the join",
    "test_connections_of_one_identity_share_a_rate_limit_whatever_their_address": "each node counts for itself",
    "test_connections_from_one_address_share_a_rate_limit_whatever_their_identity": "each node counts for itself",
    "test_native_fast_path_and_python_path_relay_every_ice_candidate_form_identically": "the fast path is the visitor's",
    "test_signaling_fast_path_leaks_no_reference_to_departed_clients_or_the_node": "the nodes of this harness know their clients",
    "test_debug_ping_shows_the_nodes_on_its_route_only_with_the_diag_grant": "the node has another name",
    "test_auth_reply_has_identity_grants_and_server_parameters": "the node has another name",
    "test_room_ban_blocks_refresh_of_a_token_for_that_room": "bans are those of one node",
    "test_global_ban_blocks_token_refresh_before_a_join": "bans are those of one node",
    "test_validate_token_reports_a_room_revocation_only_for_that_room": "bans are those of one node",
    "test_events_dropped_for_a_slow_client_leave_no_sequence_gap": "the client is slow without having been sent much",
    "test_relay_to_a_slow_reader_is_rate_limited_until_it_catches_up": "likewise",
    "test_join_resume_and_heartbeat_list_failover_nodes": "the directory is another one",
    "test_successor_node_restored_from_a_room_snapshot_gives_the_same_replies_as_the_owner": "has a stage of its own",
    "test_new_token_is_pushed_at_half_life_and_keeps_the_session_open": "the clock began a second earlier",
    "test_unrenewable_token_closes_with_4005_and_the_session_stays_resumable": "the clock began a second earlier",
}


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items[:] = [each for each in items if each.name.partition("[")[0] not in INCOMPATIBLE_TESTS]


def _property_after_delivery(name: str) -> property:
    """Return a property that delivers all pending messages before each read."""
    slot = f"_{name}"

    def read(client: RemoteClient) -> Any:
        client._stage.pump()
        return client.__dict__[slot]

    return property(read, lambda client, value: client.__dict__.__setitem__(slot, value))


class RemoteClient(ClusterClient):
    has_seat = True  # clients of a Stage read the reply of a join before any event
    events, replies, closed, raw = map(_property_after_delivery, ("events", "replies", "closed", "raw"))


class RemoteOwnerStage(Cluster):
    """A Stage with two nodes. Clients connect to "front", and `plane` belongs to "behind", which owns the rooms."""

    client = RemoteClient
    tick = 60.0  # `advance` handles every deadline itself

    def __init__(self, *settings: Any, **options: Any) -> None:
        self._is_pumping = True
        super().__init__("front", "behind", **options, **({"settings": settings[0]} if settings else {}))
        self._is_pumping = False
        self.nodes["front"].router.roster.set_status(weight=0)
        self.pump()
        self.plane = self.nodes["behind"].plane

    def pump(self) -> None:
        if not self._is_pumping:
            self._is_pumping = True
            super().pump()
            self._is_pumping = False

    def advance(self, seconds: float) -> None:
        """Advance the time and handle each deadline exactly when it is due."""
        until = self.now + seconds
        while (due := self.plane.sessions.timers.next_deadline()) is not None and due <= until:
            self.clock.run(max(0.0, due - self.now))
            self.plane.sessions.advance(self.now)
        self.clock.run(until - self.now)


harness.simulation.plane.Stage = RemoteOwnerStage  # type: ignore[misc]  # before the tests import it
