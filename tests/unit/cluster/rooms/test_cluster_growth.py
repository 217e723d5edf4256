"""Messages of a bystander when a machine of a large cluster stops or is killed."""

import pytest

from harness.simulation.machine_stop import Machines


def messages_of_bystander(machines: int) -> int:
    """Return the messages of a worker without rooms or a vote during a stop, beside the markers of one round of the census."""
    cluster = Machines(machines, 3)
    cluster.stop_machine()
    cluster.complete_census()
    sent = cluster.sent["1-1"]
    assert sent.pop("CensusMarker") == len(cluster.others("1-1"))
    return sent.total()


def test_stop_costs_a_bystander_one_census_round_and_nothing_else_that_grows_with_the_cluster() -> None:
    assert messages_of_bystander(8) <= messages_of_bystander(5)


@pytest.mark.slow
@pytest.mark.untimed
@pytest.mark.parametrize(("machines", "workers", "rooms"), [(5, 1, 600), (4, 2, 60)])
def test_restart_of_an_empty_machine_costs_a_bystander_nothing_for_the_rooms_of_others(
    machines, workers, rooms
) -> None:
    def measure(rooms: int) -> tuple[int, int, int]:
        cluster = Machines(machines, workers)
        for node in [*cluster.nodes.values()][2 * workers :]:
            node.router.roster.set_status(weight=0)
        cluster.advance(1.0)
        for number in range(rooms):
            cluster.enter_at("0-0", f"person-{number}", f"room-{number}", role="owner").call(
                "updateRoom", attributes={"topic": "roses"}
            )
        cluster.advance(1.0)
        rows = len(cluster.ledgers["2-0"].entries.load())
        bystander, received = cluster.nodes["2-0"], []
        handle = bystander.router.received
        bystander.router.received = lambda member, messages: (received.extend(messages), handle(member, messages))
        cluster.stop_machine()
        assert len(cluster.ledgers[cluster.ending[0].name].entries.load()) == rooms
        messages, size = len(received), sum(map(len, received))
        for node in cluster.ending:
            cluster.start(node.name)
        cluster.advance(7.0)
        return messages, size, len(cluster.ledgers["2-0"].entries.load()) - rows

    (messages, size, rows), (idle_messages, idle_size, idle_rows) = measure(rooms), measure(0)
    assert messages <= 1.5 * idle_messages
    assert size <= 1.5 * idle_size
    assert rows == idle_rows


def test_claims_for_the_rooms_of_a_killed_node_travel_in_batches() -> None:
    cluster = Machines(11, 1)
    (victim,) = cluster.ending
    victim.router.roster.set_status(weight=100)
    cluster.advance(1.0)
    cluster.open_rooms(100)
    lost = len(victim.plane.sessions.rooms)
    cluster.kill(victim.name)
    cluster.advance(0.1)
    assert cluster.room_count == 100
    assert cluster.sent["1-0"]["ClaimReply"] < lost / 3


def test_new_rooms_end_the_postponement_of_the_census() -> None:
    cluster = Machines(16, 1)
    census = cluster.nodes["0-0"].router.ownership.census
    cluster.kill("15-0")
    cluster.advance(0.15)
    assert not census.is_complete
    cluster.open_rooms(20)
    cluster.advance(0.05)
    assert census.is_complete


def test_stopping_member_stays_reachable_when_a_proxy_closes_its_link() -> None:
    cluster = Machines(3, 1)
    staying, stopping = cluster.nodes["0-0"], cluster.nodes["2-0"]
    stopping.router.majority.leave()
    cluster.advance(0.1)
    stopping.memory_links.close(staying.member, "a proxy has closed the link")
    cluster.pump()
    cluster.network.cut(staying.member, stopping.member)
    cluster.advance(0.1)
    assert stopping.member in staying.router.roster.members
