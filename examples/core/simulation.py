from palaver_core import Cluster, DiagnosticTool, MessageReceived, NodeMetadata, ProductionNode

cluster = Cluster()
ada, ben, cem = (ProductionNode(name, metadata=NodeMetadata("eu", "eu-1"), now=0.0) for name in ("ada", "ben", "cem"))
for node in (ada, ben, cem):
    cluster.add_node(node)
for second in range(5):
    cluster.gossip_round(now=second)

ada.send(ben.node_id, b"hello", now=5.0)
cluster.remove_node(cem)  # a crash
for second in range(5, 40):
    cluster.gossip_round(now=second)

assert MessageReceived(ada.node_id, b"hello") in ben.drain()
assert ada.membership[cem.node_id][1] == "dead"
assert cem.node_id in str(DiagnosticTool(ada.metrics).report_failures())
assert ada.metrics.counters["probes"] > 0
