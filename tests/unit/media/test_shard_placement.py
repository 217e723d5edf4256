"""Choice of the media engine's shard for each connection, and the combination of the shards' active speakers."""

from collections import Counter

from palaver.media.shards import ROOM_CONNECTIONS, ShardPlacement, ShardSpeakers


class Shards:
    """Placement with a simulated clock and simulated busy times."""

    def __init__(self, count: int) -> None:
        self.now, self.busy, self.overloaded = 0.0, [0] * count, [False] * count
        self.placement = ShardPlacement(lambda: [*self.busy], lambda: self.overloaded, lambda: self.now)

    def place(self, room: str) -> int:
        return self.placement.shard_of(self.placement.new_id(room))

    def run(self, *loads: float) -> None:
        for _ in range(30):
            self.now += 1
            self.busy = [busy + int(load * 1e6) for busy, load in zip(self.busy, loads, strict=True)]
            self.placement.meters()


def test_small_rooms_that_open_at_once_spread_evenly_and_each_stays_on_one_shard() -> None:
    shards = Shards(4)
    rounds = [[shards.place(f"room{room}") for room in range(100)] for _ in range(8)]
    assert Counter(rounds[0]) == dict.fromkeys(range(4), 25)
    assert rounds == [rounds[0]] * 8


def test_new_rooms_prefer_the_lightest_shard_without_all_going_there() -> None:
    shards = Shards(2)
    shards.run(0.4, 0.1)
    chosen = [shards.place(f"room{room}") for room in range(40)]
    assert chosen[:10] == [1] * 10
    assert chosen[20:].count(0) == 10


def test_large_room_spreads_over_all_shards_before_it_causes_load() -> None:
    shards = Shards(4)
    chosen = [shards.place("hall") for _ in range(1_000)]
    assert chosen[: 2 * ROOM_CONNECTIONS] == [0] * ROOM_CONNECTIONS + [1] * ROOM_CONNECTIONS
    assert Counter(chosen) == dict.fromkeys(range(4), 250)


def test_shard_that_sheds_video_gets_no_connection_while_another_is_only_busy() -> None:
    shards = Shards(2)
    assert shards.place("call") == 0
    shards.run(0.3, 0.9)
    shards.overloaded = [True, False]
    assert [shards.place("call"), shards.place("new")] == [1, 1]
    shards.overloaded = [True, True]
    assert shards.place("last") == 0


def test_room_leaves_its_busy_shard_only_if_another_shard_has_capacity() -> None:
    shards = Shards(2)
    assert shards.place("room") == 0
    shards.run(0.95, 0.8)
    assert shards.place("room") == 0
    shards.run(0.95, 0.5)
    assert shards.place("room") == 1


def test_released_connections_leave_no_state_and_no_expected_load() -> None:
    shards = Shards(2)
    for id in [shards.placement.new_id("old") for _ in range(40)]:
        shards.placement.release("old", id)
    assert not shards.placement._rooms
    assert [shards.place(room) for room in "abcd"] == [0, 1, 0, 1]


def test_speakers_of_several_shards_form_one_list_whose_order_ignores_small_changes() -> None:
    speakers = ShardSpeakers()
    speakers.update("room", 0, {"ann": 0.5, "bob": 0.01})
    assert speakers.update("room", 1, {"eve": 0.2}) == {"ann": 0.5, "eve": 0.2, "bob": 0.01}
    assert [*speakers.update("room", 1, {"eve": 0.55})] == ["ann", "eve", "bob"]
    assert [*speakers.update("room", 1, {"eve": 0.9})] == ["eve", "ann", "bob"]
    assert [*speakers.update("room", 0, {})] == ["eve"]
    assert (speakers.rooms_of(0), speakers.rooms_of(1)) == ([], ["room"])
    assert speakers.update("room", 1, {}) == speakers._rooms == {}
