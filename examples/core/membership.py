from palaver.cluster import GossipMessage, ProductionNode

dia, eva = ProductionNode("dia"), ProductionNode("eva")
assert eva.node_id in dia.membership.merge(eva.membership.snapshot())

data = dia.gossip_message().encode()  # or GossipMessage(dia.membership, keys), with the keys of dia
eva.receive_gossip(GossipMessage.decode(data, cluster="palaver"))
assert eva.root == dia.root

dia.membership.update(eva.node_id, status="suspect")  # for example, after FailureDetector.check_suspicion
assert dia.membership[eva.node_id][1] == "suspect"
