"""Value of --worker, which a running supervisor may pass to a worker of another release after its files were replaced."""

import pytest

from palaver.cli.workers import parse_worker
from palaver.errors import StartError

OF_RELEASE_0_6 = "2:7880:7890,7891:7900,7901:7882,7883:3,4,5,6::7,8"


@pytest.mark.parametrize(
    ("rest", "queues"), [(":9", ()), (":9:10,11,12,13:14", (10, 11, 12, 13))], ids=["release 0.7", "later release"]
)
def test_worker_reads_the_argument_of_a_supervisor_since_release_0_7(rest, queues):
    worker = parse_worker(OF_RELEASE_0_6 + rest)
    assert worker.client_queues == queues
    assert (worker.number, worker.own_ports, worker.shared_sockets, worker.ticket_secrets) == (
        2,
        (7890, 7891),
        (7, 8),
        9,
    )


def test_worker_does_not_start_under_a_supervisor_of_release_0_6():
    with pytest.raises(StartError, match="restart the whole node"):
        parse_worker(OF_RELEASE_0_6)
