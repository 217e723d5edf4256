from palaver_core import GossipMessage, ProductionNode

dia, eva = ProductionNode("dia"), ProductionNode("eva")
assert eva.node_id in dia.membership.merge(eva.membership.snapshot())

data = dia.gossip_message().encode()
eva.receive_gossip(GossipMessage.decode(data, cluster="palaver"))  # the default cluster name of nodes
assert eva.root == dia.root

dia.membership.update(eva.node_id, status="suspect")  # for example, after FailureDetector.check_suspicion
assert dia.membership[eva.node_id][1] == "suspect"
