"""NatsLink without a server: two ends that exchange packets through a list."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.cluster.links.nats.handshake import Greeting
from palaver.cluster.links.nats.link import SEAL_BYTES, WINDOW_BYTES, NatsLink, PacketStreamError
from palaver.cluster.links.port import NodeIncarnation


class End:
    """One side; what it has sent and nobody has carried waits in `packets`."""

    def __init__(self, max_payload: int = 1 << 20, number: int = 7, links: int = 1) -> None:
        self.packets: list[bytes] = []
        self.link = NatsLink(
            member=NodeIncarnation("b", 1),
            number=number,
            greeting=Greeting(b""),
            publish=self._publish,
            max_payload=max_payload,
            count_links=lambda: links,
        )

    def _publish(self, kind: int, payload: bytes) -> int:
        self.packets.append(payload)
        return len(self.packets)

    def carry(self, other: End) -> list[bytes]:
        """Brings all to the other side; the messages that have become whole there."""
        packets, self.packets = self.packets, []
        return [message for packet in packets for message in other.link.receive(packet) or ()]


@given(st.lists(st.binary(max_size=3_000), max_size=30), st.integers(200, 5_000), st.data())
def test_nats_link_reassembles_messages_for_any_packet_size(
    messages: list[bytes], max_payload: int, data: st.DataObject
) -> None:
    here, there = End(max_payload), End(max_payload)
    heard: list[bytes] = []
    for message in messages:
        here.link.queue(message)
        if data.draw(st.booleans()):
            here.link.send_queued()
            heard += here.carry(there)
    here.link.send_queued()
    assert all(len(packet) <= max_payload - 64 for packet in here.packets)
    assert heard + here.carry(there) == messages


def test_nats_link_limits_unacknowledged_bytes_to_one_flow_control_window() -> None:
    here, there = End(), End()
    for _ in range(3):
        here.link.queue(bytes(WINDOW_BYTES - 4))
    here.link.send_queued()
    assert sum(map(len, here.packets)) < WINDOW_BYTES + 1_000
    assert here.link.waiting == 2 * WINDOW_BYTES
    whole = 0
    while here.packets:
        whole += len(here.carry(there))
        there.carry(here)
    assert (whole, here.link.waiting) == (3, 0)


@pytest.mark.parametrize("links", [16, 17, 100, 1_000])
def test_flow_control_windows_of_all_nats_links_stay_below_the_servers_pending_limit(links: int) -> None:
    """It drops whoever has more to read than 64 MiB, with all its links. What is small comes in packets of its own."""
    around = len(b"MSG palaver.a-long-name-of-a-cluster.%32x.1760000000000000000.packet 1 100000\r\n\r\n" % 0)
    for message in (200, 100_000):
        here = End(links=links)
        for _ in range(WINDOW_BYTES // message + 1):
            here.link.queue(bytes(message))
            here.link.send_queued()
        assert here.link.waiting, "the window is full"
        assert links * sum(len(packet) + SEAL_BYTES + around for packet in here.packets) < 64 << 20


def test_nats_link_delivers_all_data_when_its_ends_use_different_flow_control_windows() -> None:
    """With a window too small for the receiver to answer at once, it goes on with the next beats."""
    few, many = End(links=1), End(links=500)
    for here, there in ((few, many), (many, few)):
        here.link.queue(bytes(3 * WINDOW_BYTES))
        here.link.send_queued()
        while here.packets:
            here.carry(there)
            for _ in range(2):
                there.link.send_heartbeat()
            there.carry(here)
        assert here.link.waiting == 0


def test_nats_link_raises_on_a_missing_packet_and_ignores_packets_of_an_older_link() -> None:
    here, there, older = End(), End(), End(number=6)
    for end in (here, older):
        for message in (b"1", b"2"):
            end.link.queue(message)
            end.link.send_queued()
    assert there.link.receive(older.packets[0]) is None
    del here.packets[0]
    with pytest.raises(PacketStreamError, match="a packet is missing"):
        here.carry(there)


@pytest.mark.parametrize(("timeout", "tolerated_heartbeats"), [(1.5, 6), (10.1, 40)])
def test_idle_nats_link_sends_heartbeats_and_a_silent_link_times_out(timeout: float, tolerated_heartbeats: int) -> None:
    here, there = End(), End()
    for _ in range(3 * tolerated_heartbeats):
        assert here.link.send_heartbeat(timeout)
        assert there.link.send_heartbeat(timeout)
        assert here.carry(there) + there.carry(here) == []
    beats = 0
    while here.link.send_heartbeat(timeout):
        beats += 1
    assert beats == tolerated_heartbeats


def test_nats_link_data_is_confirmed_only_after_the_server_has_received_it() -> None:
    here = End()
    assert here.link.is_confirmed(0)
    here.link.send_heartbeat()
    assert here.link.is_confirmed(0)  # it carried nothing
    here.link.queue(b"1")
    assert not here.link.is_confirmed(1)
    here.link.send_queued()
    assert not here.link.is_confirmed(1)
    assert here.link.is_confirmed(2)


def test_flush_waits_for_the_confirmation_of_its_own_data_but_not_of_later_messages() -> None:
    link = End().link
    link.queue(b"replica")
    link.flush()
    link.queue(b"later")
    link.send_queued()
    assert [link.is_flushed(confirmed) for confirmed in (0, 1)] == [False, True]
    assert not link.is_confirmed(1)
