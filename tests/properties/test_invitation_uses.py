"""An invitation admits exactly its number of guests, across nodes, repeated joins and node failures."""

import random

import pytest

from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.plane import Refusal
from harness.suite.suites import seeds

NODES = "abc"
GUESTS = 6
STEPS = 40


@pytest.mark.parametrize("seed", seeds(8, quick=3))
def test_an_invitation_admits_exactly_its_allowed_number_of_guests_in_random_scenarios(seed: int) -> None:
    chance, cluster = random.Random(seed), Cluster(*NODES, seed=seed)
    host = cluster.enter_at("a", "olga", role="owner")
    uses = chance.randrange(1, GUESTS)
    code = host.call("createInvitation", uses=uses)["code"]
    let_in: dict[int, ClusterClient] = {}
    for _ in range(STEPS):
        guest, node = chance.randrange(GUESTS), chance.choice(NODES)
        match chance.randrange(6):
            case 0:
                cluster.kill(node, with_machine=chance.random() < 0.5)
                cluster.advance(3.0)
                cluster.start(node)
                cluster.advance(chance.choice([0.1, 3.0]))
            case 1 if guest in let_in and let_in[guest].is_open:
                let_in[guest].call("leave")
            case _:
                client = cluster.connect_at(node)
                try:
                    client.join(token=f"{code}~guest-{guest:03}")
                except Refusal as refused:
                    assert refused.data["why"] == "used"
                    assert guest not in let_in, "whoever was in may come back"
                    assert len(let_in) == uses
                else:
                    let_in[guest] = client
                    assert len(let_in) <= uses
