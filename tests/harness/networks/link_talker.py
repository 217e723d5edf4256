"""Program that joins a cluster and sends numbered messages over its links until it is killed: `python link_talker.py WHERE`.

WHERE is a seed or the URL of a NATS server. The first line of its output is its node id and life as JSON. Then it writes the
number of each message accepted by the system, as 8 bytes.
"""

import asyncio
import json
import os
import sys

from palaver.cluster import ClusterMember
from palaver.cluster.links.nats.member import NatsMembership
from palaver.cluster.links.port import Links, NodeIncarnation
from palaver.cluster.links.tcp import ClusterLinks
from palaver.node.membership import Membership, links_of
from palaver.settings.groups import ClusterSettings

AT_ONCE = 2_000
"""Number of messages sent before it reads, so that there is always unread data."""
SIZE = 500


class MessageSender:
    def __init__(self, links: Links) -> None:
        self._links = links
        self._sent = 0

    def linked(self, member: NodeIncarnation) -> None:
        self._talk(member)

    def check_stall(self) -> None:
        pass

    def received(self, member: NodeIncarnation, messages: list[bytes]) -> None:
        pass

    def drained(self, member: NodeIncarnation) -> None:
        os.write(1, (self._sent - 1).to_bytes(8, "big"))
        self._talk(member)

    def unlinked(self, member: NodeIncarnation, is_complete: bool) -> None:
        pass

    def _talk(self, member: NodeIncarnation) -> None:
        for _ in range(AT_ONCE):
            self._links.send(member, self._sent.to_bytes(8, "big").ljust(SIZE, b"."))
            self._sent += 1
            if not self._links.flush(member):
                return  # continues in `drained`
            os.write(1, (self._sent - 1).to_bytes(8, "big"))
        asyncio.get_running_loop().call_soon(self._talk, member)


def member_at(where: str) -> Membership:
    if where.startswith("nats://"):
        return NatsMembership(ClusterSettings(nats=where), name="talker")
    return ClusterMember(ClusterSettings(port=0, seeds=(where,)), name="talker")


async def main(where: str) -> None:
    member = member_at(where)
    await member.start()
    if isinstance(member, ClusterMember):
        links = ClusterLinks(member, pings_quiet_members=True, allows_dormancy=True)
    else:
        links = links_of(member)
    print(json.dumps({"node": links.me.node, "life": links.me.life}), flush=True)
    links.listen(MessageSender(links))
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
