"""Entry of a node into its cluster, and the files of its vote."""

from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

from palaver.base.storage.disk_threads import DiskThreads
from palaver.base.tasks import await_shielded
from palaver.cluster.rooms.owner_requests import RequestHandler
from palaver.cluster.rooms.voting.voter_store import Voter
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.cluster_size import warn_of_two_machines
from palaver.node.lifecycle import Close, ErrorBoundary, Start, Step
from palaver.node.membership import Membership
from palaver.node.port_retries import check_gossip_port
from palaver.node.tick_pacer import SETTLING_SECONDS
from palaver.node.voter import load_voter
from palaver.node.wiring import NodeParts


class Clustering:
    """Start of the membership and the router, which need the whole node. `handler` answers other nodes' admin requests."""

    def __init__(self, node: NodeParts, handler: RequestHandler) -> None:
        self._node, self._handler = node, handler
        self._voter_files = ExitStack()
        self._voter_thread = DiskThreads(node.live.tree.node.state_dir)
        """Thread that opens and closes `_voter_files` in this order, also if the wait for the opening was cancelled."""

    def steps(self) -> Iterator[Step]:
        live, cluster, rooms = self._node.live, self._node.cluster, self._node.rooms
        if cluster is None or rooms is None:
            return
        yield Step(Start.JOIN, "cluster", partial(self._join, cluster, rooms))
        yield Step(Start.RUN, "cluster size", partial(warn_of_two_machines, live, cluster, rooms))
        yield Step(Close.FREE, "votes", lambda: await_shielded(self._voter_thread.run(self._voter_files.close)))

    async def _join(self, cluster: Membership, rooms: RoomRouterDriver) -> None:
        node, runtime, gossip = self._node, self._node.runtime, self._node.live.tree.cluster
        if runtime.ports.is_enabled and gossip.port and not gossip.nats:
            await check_gossip_port(gossip.host, gossip.port)
        voter = await self._open_voter(cluster)
        await cluster.start()
        rooms.start(
            cluster=cluster,
            plane=node.plane,
            gateway=node.gateway,
            handler=self._handler,
            voter=voter,
            drain=node.clients.machine_drain,
            on_link_change=partial(runtime.pacer.hurry, SETTLING_SECONDS),
            on_status_change=node.clients.turn.accept_keys,
        )
        node.clients.turn.join_cluster()
        if cluster.keeper.admits_ticketless:
            runtime.tasks.start(rooms.require_tickets_after_upgrade(node.live), "admission")

    async def take_over_vote(self) -> None:
        """Vote for this machine in place of a first worker that has ended. The node's rooms must have started."""
        worker, cluster, rooms = self._node.runtime.worker, self._node.cluster, self._node.rooms
        if worker is None or worker.invitation or cluster is None or rooms is None:
            return
        with ErrorBoundary("vote"):
            worker.become_first()
            rooms.router.majority.take_over_vote(await self._open_voter(cluster))

    async def _open_voter(self, cluster: Membership) -> Voter:
        node = self._node

        def reopen() -> Voter:
            self._voter_files.close()
            voter = load_voter(node.live.tree, node.runtime.worker, cluster, is_restart=node.storage.is_restart)
            self._voter_files.callback(voter.close)
            return voter

        return await self._voter_thread.run(reopen)
