"""Three nodes in virtual time. A file whose tests need more of them, or slower links, has a `cluster` of its own."""

import pytest

from harness.simulation.nodes import Cluster


@pytest.fixture
def cluster() -> Cluster:
    return Cluster("a", "b", "c")
