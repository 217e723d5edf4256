"""A private network behind a NAT router, as in a cloud, on the hosts of a `HostNetwork`.

Each private host has a public address at the router, for IPv4 and IPv6. The router gives outgoing flows other ports, forwards one
port, and has no hairpinning. Only signaling passes between the outside and the private addresses, as through a load balancer.
"""

from collections.abc import Mapping

from harness.networks.host_network import HostNetwork

ROUTER, OUTSIDE = 100, 101
GATEWAY_PORT, MEDIA_PORT = 7880, 7883


def public_address(host: int, version: int = 4) -> str:
    return f"203.0.113.{host}" if version == 4 else f"2001:db8::{host}"


def build_nat(network: HostNetwork, outside_ports: Mapping[int, int]) -> None:
    """Add the router, the outside host and the private hosts. `outside_ports` has each private host's forwarded port."""
    run = network.run

    def public(host: int) -> tuple[str, str]:
        return f"addr add {public_address(host)}/24 dev eth0", f"addr add {public_address(host, 6)}/64 dev eth0 nodad"

    for host in (ROUTER, OUTSIDE, *outside_ports):
        network.add(host)
    run(OUTSIDE, "ip -batch -", *public(OUTSIDE))
    run(
        OUTSIDE,
        "nft -f -",
        "add table ip firewall",
        "add chain ip firewall out { type filter hook output priority 0; }",
        f"add rule ip firewall out ip daddr 10.0.0.0/8 tcp dport {GATEWAY_PORT} accept",
        "add rule ip firewall out ip daddr 10.0.0.0/8 drop",
    )
    # A router needs a link-local address for neighbour discovery.
    run(ROUTER, "ip -batch -", *(f"addr add {prefix}::{ROUTER}/64 dev eth0 nodad" for prefix in ("fd77", "fe80")))
    run(
        ROUTER,
        "sh -e",
        "cd /proc/sys/net; echo 1 > ipv4/ip_forward; echo 1 > ipv6/conf/all/forwarding",
    )
    rules = []
    for host, port in outside_ports.items():
        run(ROUTER, "ip -batch -", *public(host))
        # All hosts share a link, so a redirect would bypass the router.
        run(host, "sh -e", "for file in /proc/sys/net/ipv?/conf/*/accept_redirects; do echo 0 > $file; done")
        routes = (f"route add default via {router}" for router in (network.address(ROUTER), f"fd77::{ROUTER}"))
        run(host, "ip -batch -", f"addr add fd77::{host}/64 dev eth0 nodad", *routes)
        for ip, version, private, form in (("ip", 4, network.address(host), "{}"), ("ip6", 6, f"fd77::{host}", "[{}]")):
            outside, own = public_address(OUTSIDE, version), public_address(host, version)
            rules += [
                f"add table {ip} nat",
                f"add chain {ip} nat before {{ type nat hook prerouting priority dstnat; }}",
                f"add chain {ip} nat after {{ type nat hook postrouting priority srcnat; }}",
                f"add rule {ip} nat before {ip} saddr {outside} {ip} daddr {own} udp dport {port} "
                f"dnat to {form.format(private)}:{MEDIA_PORT}",
                f"add rule {ip} nat after {ip} saddr {private} meta l4proto udp snat to {form.format(own)}:20000-29999",
            ]
    run(ROUTER, "nft -f -", *rules)
