import asyncio
from tempfile import TemporaryDirectory

from palaver_core import (
    BootstrapConfig,
    Cluster,
    DiagnosticTool,
    FailureDetector,
    MembershipTable,
    ProductionNode,
    StateStore,
    UdpTransport,
    WriteAheadLog,
)


class FirstPeer:
    def select_peer(self, node_list: list[ProductionNode]) -> ProductionNode:
        return node_list[0]


# A cluster with its own strategy notices a crash.
ada, ben, cem = (ProductionNode(name, failure_detector=FailureDetector()) for name in ("ada", "ben", "cem"))
cluster = Cluster(FirstPeer(), nodes=[ada, ben, cem], bootstrap=BootstrapConfig([ada.address], gossip_interval=1))
for _ in range(5):
    cluster.gossip_round()
cluster.remove_node(cem)
for _ in range(60):
    cluster.gossip_round()
assert ada.membership[cem.node_id][1] == "dead"
assert cem.node_id in str(DiagnosticTool(ada.metrics).report_failures())

# A table survives a restart.
with TemporaryDirectory() as directory:
    with StateStore(directory) as store, WriteAheadLog(f"{directory}/changes.wal") as log:
        MembershipTable("observer", store=store, log=log).merge(ada.membership)
    with StateStore(directory) as store, WriteAheadLog(f"{directory}/changes.wal") as log:
        assert MembershipTable("observer", store=store, log=log).members[cem.node_id][1] == "dead"


# Two nodes meet over UDP, and leave.
async def main() -> None:
    here, there = await UdpTransport.open("dia"), await UdpTransport.open("eva")
    here.add_peer("eva", there.address)
    there.add_peer("dia", here.address)
    dia, eva = ProductionNode("dia", transport=here), ProductionNode("eva", transport=there)
    running = asyncio.gather(dia.run(), eva.run())
    while dia.root != eva.root:
        await asyncio.sleep(0.05)
    assert eva.node_id in dia.membership
    dia.update_status("left")
    eva.update_status("left")
    await running
    await here.close()
    await there.close()


asyncio.run(main())
