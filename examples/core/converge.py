import socket
import sys

from palaver_core import MembershipTable

name, port, other = sys.argv[1:]
peer = "127.0.0.1", int(other)
table = MembershipTable(name)
table.update(f"guest-of-{name}", incarnation=1, status="suspect")
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as plain:
    plain.bind(("127.0.0.1", int(port)))
    plain.settimeout(0.1)
    theirs = b""
    while theirs != table.root:  # equal roots: equal views
        plain.sendto(table.root + table.snapshot_bytes(), peer)
        try:
            packet = plain.recv(65535)
        except TimeoutError:  # the other has not started, or a packet was lost
            continue
        theirs = packet[:16]
        table.merge_bytes(packet[16:])
    plain.sendto(table.root + table.snapshot_bytes(), peer)  # so that the other knows it too

print(name, {node_id: status for node_id, (_, status, _) in sorted(table.members.items())})
