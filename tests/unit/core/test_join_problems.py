"""Joins through port mappings that lack a protocol, and with wrong settings, on real sockets."""

import asyncio
import socket
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.cli.doctor.members import check_join_problems
from palaver.cluster.membership.journal import log_entries
from palaver.core import Alone, AsyncCluster, BroadcastReceived, JoinProblem
from palaver.core.join_status import JoinStatus

SECRET = "s" * 32

pytestmark = pytest.mark.timeout(120)


def bind_both():
    """Return a UDP socket and a TCP socket with the same port."""
    while True:
        udp, tcp = socket.socket(type=socket.SOCK_DGRAM), socket.socket()
        tcp.bind(("127.0.0.1", 0))
        with suppress(OSError):
            udp.bind(tcp.getsockname())
            return udp, tcp
        udp.close()
        tcp.close()


@asynccontextmanager
async def mapped_member(protocols, seed, *, is_own_seed=False, **options):
    """Yield a member that announces another port, from which only `protocols` are forwarded."""
    udp, tcp = bind_both()
    address = f"127.0.0.1:{udp.getsockname()[1]}"
    seeds = ([seed.address] if seed else []) + ([address] if is_own_seed else [])
    member = AsyncCluster(advertise=address, seeds=seeds, join_timeout=TIMEOUT_SECONDS, **{"secret": SECRET} | options)

    def target():
        return "127.0.0.1", int(member.driver.address.rpartition(":")[2])

    class Forwarder(asyncio.DatagramProtocol):
        def datagram_received(self, data, _):
            udp.sendto(data, target())

    async def forward(reader, writer):
        with closing(writer), suppress(OSError), socket.create_connection(target()) as inner:
            inner.sendall(await reader.read())

    async with AsyncExitStack() as stack:
        stack.enter_context(udp)
        stack.enter_context(tcp)
        if "udp" in protocols:
            transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Forwarder, sock=udp)
            stack.callback(transport.close)
        if "tcp" in protocols:
            stack.callback((await asyncio.start_server(forward, sock=tcp)).close)
        yield await stack.enter_async_context(member)


async def read(member, kind):
    async for event in member:
        if isinstance(event, kind):
            return event
    pytest.fail(f"no {kind}")


async def test_member_without_inbound_tcp_joins_and_broadcasts_more_than_its_buffer_holds():
    async with AsyncCluster(secret=SECRET) as seed:
        async with AsyncCluster(secret=SECRET, seeds=[seed.address]) as earlier:
            pass
        async with mapped_member(["udp"], seed) as member:
            assert member.has_joined and member.driver.status(earlier.node_id) == "left"

            async def send():
                for number in range(80):
                    await member.broadcast(bytes([number]) * (64 << 10))

            sending = asyncio.create_task(send())
            for number in range(80):
                assert (await read(seed, BroadcastReceived)).payload == bytes([number]) * (64 << 10)
            await sending
            assert await member.flush(None) == []


@pytest.mark.soak
async def test_member_without_inbound_tcp_is_warned(caplog):
    async with AsyncCluster(secret=SECRET) as seed, mapped_member(["udp"], seed) as member:
        assert await read(member, JoinProblem) == JoinProblem("tcp", seed.address, member.address)
        assert f"TCP is blocked between {member.address} and the member {seed.address}" in caplog.text
        assert member.has_joined


@pytest.mark.parametrize(
    ("protocols", "secret", "why", "cause"),
    [
        (["tcp"], SECRET, "udp", "UDP is blocked"),
        ([], SECRET, "address", "do not arrive: correct"),
        (["udp", "tcp"], "w" * 32, "refused", "it has another secret"),
    ],
    ids=["udp", "address", "secret"],
)
async def test_member_that_founds_a_cluster_beside_a_running_seed_is_told_why(caplog, protocols, secret, why, cause):
    async with (
        AsyncCluster(secret=SECRET) as seed,
        mapped_member(protocols, seed, is_own_seed=True, secret=secret) as member,
    ):
        while (problem := await read(member, JoinProblem)).why != why:
            pass  # on a busy machine, the notice over TCP can be a round late
        assert (problem.seed, problem.address, member.has_joined) == (seed.address, member.address, False)
        (warning,) = (line for line in caplog.messages if "cannot join" in line and cause in line)
        assert seed.address in warning and member.address in warning
        await member.broadcast(b"unheard")
        with pytest.raises(TimeoutError, match=cause):
            await member.flush(0)

    ((_, kind, _, facts),) = log_entries(problem)
    (finding,) = check_join_problems([{"kind": kind, "facts": facts}])
    assert cause in str(finding)
    ((_, _, _, ended),) = log_entries(JoinProblem("ended", problem.seed, problem.address))
    assert not list(check_join_problems([{"kind": kind, "facts": facts}, {"kind": kind, "facts": ended}]))


async def test_other_cluster_name_is_a_warning_for_a_founder_and_a_refusal_for_other_members(caplog):
    async with (
        AsyncCluster(secret=SECRET) as seed,
        mapped_member(["udp", "tcp"], seed, is_own_seed=True, cluster="other") as founder,
        AsyncCluster(seeds=[seed.address], cluster="other", join_timeout=0) as member,
    ):
        assert (await read(member, JoinProblem)).text == "it has another cluster name"
        assert await read(founder, JoinProblem) == JoinProblem("cluster", seed.address, founder.address)
        assert f"the seed {seed.address} has another cluster name than {founder.address}" in caplog.text
        assert (founder.has_joined, member.has_joined) == (True, False)
        await founder.broadcast(b"for its own cluster")
        assert await founder.flush(0) == []


async def test_newcomers_are_told_that_nothing_answers_at_the_address_that_their_seed_announces(caplog):
    async with mapped_member([], None) as seed:
        bound = seed.driver.address
        cause = f"the seed {bound} announces the address {seed.address}, where nothing answers"

        async def check(is_own_seed):
            async with AsyncCluster(secret=SECRET, seeds=[bound], join_timeout=0) as member:
                if is_own_seed:
                    member.driver.join([bound, member.address])
                problem = await read(member, JoinProblem)
                assert problem == JoinProblem("seed_address", bound, member.address, seed.address)
                assert not member.has_joined
                await member.broadcast(b"unheard")
                with pytest.raises(TimeoutError, match=cause):
                    await member.flush(0)
                await member.leave(0)

        await asyncio.gather(check(is_own_seed=False), check(is_own_seed=True))
        assert cause in caplog.text


async def test_failed_lookup_of_a_seed_is_logged_and_explained(caplog):
    host = "x" * 64 + ".invalid"  # a label of more than 63 bytes fails without a query to a name server
    status = JoinStatus([f"{host}:7946", "127.0.0.1:7946", "[::1]:7946"])
    status.record(Alone())
    failure = f"the lookup of the seed's host name {host} has failed"
    await wait_until(lambda: failure in caplog.text)
    assert failure in status.explain() and status.explain().count("lookup") == 1


@pytest.mark.soak
async def test_member_whose_seeds_are_silent_logs_their_addresses(caplog):
    udp, tcp = bind_both()
    with udp, tcp:
        seed = f"127.0.0.1:{udp.getsockname()[1]}"
        async with AsyncCluster(seeds=[seed], join_timeout=0) as member:
            await read(member, Alone)
            assert f"no seed has answered ({seed})" in caplog.text


@pytest.mark.soak
async def test_refused_founder_has_joined_once_the_refusing_seed_has_left():
    async with (
        AsyncCluster(secret=SECRET) as seed,
        mapped_member([], seed, is_own_seed=True, secret="w" * 32) as member,
    ):
        await read(member, JoinProblem)
        await seed.leave()
        await wait_until(lambda: member.has_joined, seconds=60)
