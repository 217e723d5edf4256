"""Value of --worker, which a running supervisor may pass to a worker of another release after its files were replaced."""

import pytest

from palaver.cli.workers import parse_worker

OF_RELEASE_0_8 = "2:7880:7890,7891:7900,7901:7882,7883:3,4,5,6::7,8:9"


@pytest.mark.parametrize(
    ("rest", "queues"), [("", ()), (":10,11,12,13:14", (10, 11, 12, 13))], ids=["release 0.8", "later release"]
)
def test_worker_reads_the_argument_of_a_supervisor_since_release_0_8(rest, queues):
    worker = parse_worker(OF_RELEASE_0_8 + rest)
    assert worker.client_queues == queues
    assert (worker.number, worker.own_ports, worker.shared_sockets, worker.ticket_secrets) == (
        2,
        (7890, 7891),
        (7, 8),
        9,
    )
