"""HostNetwork: simulated hosts on one machine, as network namespaces on a bridge, with faults between them.

Each host has one end of a veth pair and 127.0.0.1. The other ends are ports of a bridge in a separate namespace, so nothing is
visible on the machine itself. Faults are rules of that bridge, for UDP and TCP alike, and optionally for one direction. Needs
root, `ip` (iproute2) and `nft` (nftables).
"""

import json
import os
import shutil
import socket
import subprocess
from collections import Counter
from collections.abc import Collection, Mapping
from contextlib import AbstractContextManager
from functools import cache
from itertools import permutations

import pytest

from harness.networks.namespaces import NAMED_NAMESPACES, inside_namespace
from harness.networks.shaped_link import ShapedLink
from harness.suite.uses import require
from harness.suite.waiting import TIMEOUT_SECONDS


@cache
def missing_requirement() -> str | None:
    """Return why this machine cannot create hosts, or None if it can."""
    if missing := [tool for tool in ("ip", "nft") if shutil.which(tool) is None]:
        return f"needs {' and '.join(missing)} (iproute2, nftables)"
    probe = f"palaver-{os.getpid()}-probe"
    tried = subprocess.run(["ip", "netns", "add", probe], capture_output=True, text=True)
    if tried.returncode:
        return f"may not make network namespaces: {tried.stderr.strip()}"
    try:
        rule = "table bridge probe { chain c { type filter hook forward priority 0;\n}\n}"
        tried = subprocess.run(
            ["ip", "netns", "exec", probe, "nft", "-f", "-"], input=rule, capture_output=True, text=True
        )
        return f"the kernel filters no bridges: {tried.stderr.strip()}" if tried.returncode else None
    finally:
        subprocess.run(["ip", "netns", "del", probe], check=True)


def needs_hosts() -> pytest.MarkDecorator:
    """Return the marker that gives a test's file a process of its own, or that skips the test on a machine without hosts."""
    problem = missing_requirement()
    return pytest.mark.hosts if problem is None else pytest.mark.skip(reason=f"no hosts: {problem}")


class HostNetwork:
    """Up to 250 hosts, numbered from 1. Call `close` at the end."""

    def __init__(self) -> None:
        self._prefix = f"palaver-{os.getpid()}"
        self._switch = f"{self._prefix}-switch"
        self._hosts: set[int] = set()
        self._shaped: list[ShapedLink] = []
        self._moves: Counter[int] = Counter()
        """Number of address changes by host."""
        _ip("netns", "add", self._switch)
        self._distant: set[int] = set()
        """Hosts on the second bridge."""
        self._add_bridge("bridge")

    def add_distant_site(self, *hosts: int) -> ShapedLink:
        """Create a second bridge for hosts that will be added later. Return the link between the two bridges."""
        self._distant.update(hosts)
        self._add_bridge("distant")
        link = ShapedLink(self._switch, "to-distant", "to-bridge")
        self._shaped.append(link)
        _ip("-n", self._switch, "link", "set", "to-distant", "master", "bridge", "up")
        _ip("-n", self._switch, "link", "set", "to-bridge", "master", "distant", "up")
        return link

    def _add_bridge(self, name: str) -> None:
        _ip("-n", self._switch, "link", "add", name, "type", "bridge")
        _ip("-n", self._switch, "link", "set", name, "up")

    def add(self, host: int) -> None:
        """Create a host and connect it to the bridge."""
        name = self._add_namespace(host)
        _ip("-n", name, "link", "add", "eth0", "type", "veth", "peer", "name", _port(host), "netns", self._switch)
        self._connect_to_bridge(host)

    def add_shaped(self, host: int) -> ShapedLink:
        """Create a host whose link can have delay, loss and a limited rate. At first it has none."""
        name = self._add_namespace(host)
        link = ShapedLink(self._switch, f"tap{host}", _port(host))
        self._shaped.append(link)
        _ip("-n", self._switch, "link", "set", f"tap{host}", "netns", name)
        _ip("-n", name, "link", "set", f"tap{host}", "name", "eth0")
        self._connect_to_bridge(host)
        return link

    def add_behind(self, host: int, router: int, device: str) -> None:
        """Connect a new or existing host only to another host. Both ends are named `device`, are down, and have no address."""
        name = self._name(host) if host in self._hosts else self._add_namespace(host)
        _ip("-n", name, "link", "add", device, "type", "veth", "peer", "name", device, "netns", self._name(router))

    def _add_namespace(self, host: int) -> str:
        name = self._name(host)
        self._hosts.add(host)
        _ip("netns", "add", name)
        _ip("-n", name, "link", "set", "lo", "up")
        return name

    def _connect_to_bridge(self, host: int) -> None:
        name, port = self._name(host), _port(host)
        _ip("-n", name, "addr", "add", f"{self.address(host)}/16", "dev", "eth0")
        # Chromium aborts loading when addresses change, and an IPv6 address would appear a second or two later.
        _ip("-n", name, "link", "set", "eth0", "addrgenmode", "none")
        _ip("-n", name, "link", "set", "eth0", "up")
        _ip("-n", self._switch, "link", "set", port, "master", "distant" if host in self._distant else "bridge", "up")

    def address(self, host: int) -> str:
        return f"10.77.{self._moves[host]}.{host}"

    def change_address(self, host: int) -> None:
        """Change the address of a host, as when a phone leaves Wi-Fi. Its connections break without notice."""
        name = self._name(host)
        _ip("-n", name, "addr", "del", f"{self.address(host)}/16", "dev", "eth0")
        self._moves[host] += 1
        _ip("-n", name, "addr", "add", f"{self.address(host)}/16", "dev", "eth0")

    def add_secondary_address(self, host: int, *, is_public: bool = False) -> str:
        """Add another address to a host, such as a floating IP. The kernel still prefers the first one as source."""
        address = f"203.0.113.{host}" if is_public else f"10.78.0.{host}"
        _ip("-n", self._name(host), "addr", "add", f"{address}/32", "dev", "eth0")
        for other in self._hosts - {host}:
            _ip("-n", self._name(other), "route", "add", address, "dev", "eth0")
        return address

    def command(self, host: int) -> tuple[str, ...]:
        """Return the prefix that runs a command on a host. The process becomes the command, so its pid stays valid."""
        return ("ip", "netns", "exec", self._name(host))

    def run(self, host: int, program: str, *lines: str) -> None:
        """Run a program on a host, such as `ip -batch -` or `nft -f -`, with these lines as its input."""
        subprocess.run([*self.command(host), *program.split()], input="\n".join(lines) + "\n", text=True, check=True)

    def pids(self, host: int) -> set[int]:
        """Return the ids of the processes on a host."""
        return {*map(int, subprocess.check_output(["ip", "netns", "pids", self._name(host)]).split())}

    def connect(self, host: int, port: int) -> socket.socket:
        """Return a connection to 127.0.0.1 of a host, which network faults do not affect."""
        with _in_namespace(self._name(host)):
            return socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT_SECONDS)

    def inside(self, host: int) -> AbstractContextManager[None]:
        """Create new sockets of this thread on a host during the block."""
        return _in_namespace(self._name(host))

    def partition(self, *sides: Collection[int]) -> None:
        """Partition the network into these sides. ARP is blocked, too."""
        lines = [f"iifname {_ports(side)} oifname {_ports([*self._hosts - set(side)])} drop" for side in sides]
        self._rule(lines)

    def isolate(self, one: int, *others: int) -> None:
        """Cut the connections between one host and the others. All other connections stay."""
        ways = ([one], others), (others, [one])
        self._rule([f"iifname {_ports(a)} oifname {_ports(b)} drop" for a, b in ways])

    def block_udp(self, one: int, other: int, *, except_port: int) -> None:
        """Drop the datagrams between two hosts, except those to one port. TCP still works."""
        ends = _ports([one, other])
        self._rule([f"iifname {ends} oifname {ends} udp dport != {except_port} drop"])

    def drop_received(self, hosts: Collection[int], share: float = 1.0) -> None:
        """Drop this share of the packets to these hosts. Packets that they send still arrive."""
        chance = "" if share == 1.0 else f"numgen random mod 1000 < {share * 1000:.0f} "
        self._rule([f"ether type ip oifname {_ports(hosts)} {chance}drop"])

    def drop_between(self, shares: Mapping[tuple[int, int], float]) -> None:
        """Drop a share of the IP packets for each pair of sending and receiving host."""
        rule = 'ether type ip iifname "{}" oifname "{}" numgen random mod 1000 <= {} drop'
        self._rule([rule.format(*map(_port, way), round(share * 1000) - 1) for way, share in shares.items() if share])

    def allow_only(self, host: int, *to: int | str, tcp: Collection[int] = (), udp: Collection[int] = ()) -> None:
        """Put a host behind a firewall that only lets it reach these ports of some other hosts or addresses."""
        addresses = [other if isinstance(other, str) else self.address(other) for other in to]
        arrives = [
            f'iifname "{_port(host)}" ip daddr {address} {protocol} dport {port} accept'
            for address in addresses
            for protocol, ports in (("tcp", tcp), ("udp", udp))
            for port in ports
        ]
        self._rule([*arrives, f'iifname "{_port(host)}" ether type != arp drop'])

    def map_ports(
        self,
        outside: int,
        inside: int,
        ports: Collection[int],
        *,
        address: str | None = None,
        to_port: int = 0,
        only_from: int = 0,
    ) -> None:
        """Forward ports of one host to another, like the NAT of a router.

        `address` defaults to the first one of `inside`. Without `to_port`, the ports keep their numbers. With
        `only_from`, only that host gets through, as at a router without hairpinning.
        """
        target = (address or self.address(inside)) + (f":{to_port}" if to_port else "")
        source = f"ip saddr {self.address(only_from)} " if only_from else ""
        numbers = ", ".join(map(str, ports))
        rules = f"""table ip nat {{
            chain before {{ type nat hook prerouting priority dstnat;
                {source}meta l4proto {{ tcp, udp }} th dport {{ {numbers} }} dnat to {target}\n}}
            chain after {{ type nat hook postrouting priority srcnat; masquerade\n}}
        }}"""
        there = ("ip", "netns", "exec", self._name(outside))
        subprocess.run([*there, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"], check=True)
        subprocess.run([*there, "nft", "-f", "-"], input=rules, text=True, check=True)

    def remove_faults(self) -> None:
        """Remove all faults."""
        self._rule([])

    def sent_bytes(self) -> list[int]:
        """Return the number of bytes sent by each host, including link headers."""
        told = subprocess.run(
            ["ip", "-n", self._switch, "-s", "-j", "link"], capture_output=True, text=True, check=True
        )
        ports = {_port(host) for host in self._hosts}
        return [each["stats64"]["rx"]["bytes"] for each in json.loads(told.stdout) if each["ifname"] in ports]

    def count_udp(self, port: int) -> None:
        """Start to count the datagrams that each host sends to this UDP port of each other host. See `udp_bytes`."""
        counters = "\n".join(
            f'iifname "{_port(sender)}" oifname "{_port(receiver)}" udp dport {port} counter comment "{sender} {receiver}"'
            for sender, receiver in permutations(self._hosts, 2)
        )
        rules = f"table bridge traffic {{ chain c {{ type filter hook forward priority 1;\n{counters}\n}}\n}}"
        subprocess.run(["ip", "netns", "exec", self._switch, "nft", "-f", "-"], input=rules, text=True, check=True)

    def udp_bytes(self) -> Counter[tuple[int, int]]:
        """Return the bytes since `count_udp` by sending and receiving host, including IP and UDP headers.

        Only hosts of `add_shaped` are counted exactly. A veth pair passes a batch of datagrams (GSO) with one header.
        """
        command = ["ip", "netns", "exec", self._switch, "nft", "-j", "list", "table", "bridge", "traffic"]
        counted: Counter[tuple[int, int]] = Counter()
        for entry in json.loads(subprocess.check_output(command))["nftables"]:
            if rule := entry.get("rule"):
                sender, receiver = map(int, rule["comment"].split())
                counted[sender, receiver] = rule["expr"][-1]["counter"]["bytes"]
        return counted

    def close(self) -> None:
        """Remove all hosts."""
        for link in self._shaped:
            link.close()
        for name in (*map(self._name, self._hosts), self._switch):
            subprocess.run(["ip", "netns", "del", name], check=True)

    def _rule(self, lines: list[str]) -> None:
        chain = "type filter hook forward priority 0; policy accept;\n" + "\n".join(lines)
        # A single transaction replaces the table, so the rules are never missing.
        rules = f"table bridge faults\ndelete table bridge faults\ntable bridge faults {{ chain c {{ {chain}\n}}\n}}"
        subprocess.run(["ip", "netns", "exec", self._switch, "nft", "-f", "-"], input=rules, text=True, check=True)

    def _name(self, host: int) -> str:
        return f"{self._prefix}-{host}"


def _port(host: int) -> str:
    return f"port{host}"


def _ports(hosts: Collection[int]) -> str:
    return "{ " + ", ".join(f'"{_port(host)}"' for host in hosts) + " }"


def _ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True)


def _in_namespace(namespace: str) -> AbstractContextManager[None]:
    require("hosts")
    return inside_namespace(NAMED_NAMESPACES / namespace)
