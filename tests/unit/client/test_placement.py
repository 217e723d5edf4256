"""Placement of the Python client's subscriptions on its connections."""

import random
from collections import Counter

import pytest

from palaver.client import RequestRefused
from palaver.client.placement import OTHER_BYTES, SECTION_BYTES, Limits, Track, limit_in_refusal, place


def offer_bytes(sections: Counter[str]) -> int:
    return OTHER_BYTES + sum(SECTION_BYTES[kind] for kind in sections.elements())


@pytest.mark.parametrize("seed", range(10))
def test_a_track_is_missing_only_if_it_fits_on_no_connection_beside_the_earlier_ones(seed: int) -> None:
    rng = random.Random(seed)
    limits = Limits(rng.randint(10, 120), rng.randint(1, 4), rng.choice([5000, 20_000, 70_000, 200_000]))
    indices = range(limits.media_transports - 1)
    connections: dict[str, int] = {}
    sections: dict[int, Counter[str]] = {}

    def tracks_of(ids: list[str]) -> list[Track]:
        return [Track(id, id.split()[0], connections.get(id)) for id in ids]

    for _ in range(20):
        ids = [f"{kind} {n}" for kind in ("audio", "video") for n in rng.sample(range(60), rng.randrange(60))]
        plan = place(tracks_of(ids), sections, limits, sends=True)
        connections = plan.connections
        loads: dict[int, Counter[str]] = {index: Counter() for index in indices}
        for rank, track in enumerate(tracks_of(ids)):
            if track.connection is not None:
                loads[track.connection][track.kind] += 1
            elif plan.missing[track.id] == "sdpBytes":
                larger = [load + Counter([track.kind]) for load in loads.values()]
                assert all(load.total() > 32 or offer_bytes(load) > limits.sdp_bytes for load in larger)
            else:
                assert rank >= min(limits.consumers, 32 * len(indices))
        assert len(connections) <= limits.consumers
        for index, load in loads.items():
            if load:
                sections[index] = load if index in plan.replaced else load | sections.get(index, Counter())
                assert load.total() <= 32
                assert sections[index].total() < 64
                assert offer_bytes(sections[index]) <= limits.sdp_bytes
        again = place(tracks_of(ids), sections, limits, sends=True)
        assert (again.connections, again.replaced) == (connections, set()), "nothing moves without a change"


@pytest.mark.parametrize(
    ("name", "value", "lower"),
    [
        ("consumers", 4, {"consumers": 4}),
        ("consumers", 1000, {}),
        ("mediaTransports", 2, {"mediaTransports": 2}),
        ("transports", 2, {}),
        ("sdpBytes", 7000, {"sdpBytes": 7000}),
        ("sdpBytes", 8000, {"sdpBytes": 6000}),  # sections are larger than planned
    ],
)
def test_limit_comes_from_the_data_of_a_refusal(name: str, value: int, lower: dict[str, int]) -> None:
    error = RequestRefused("method", 0, "at most 1 bytes", {"limit": {"name": name, "max": value}})
    assert limit_in_refusal(error, Limits(sdp_bytes=8000)) == lower
