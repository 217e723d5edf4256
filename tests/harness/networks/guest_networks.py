"""The networks from which guests join calls, from a home router to a company's proxy, on the hosts of a `HostNetwork`.

    device ── router ─┐
                      ├─ 40 ms ── servers
    device ── router ─┘

Servers and routers have public addresses. A device only reaches its router, which drops what its rules do not accept, without
an answer. No namespace has a route to the real network.
"""

import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from harness.networks.host_network import HostNetwork
from harness.networks.nat import public_address
from harness.suite.waiting import poll_until

ROUTERS = range(110, 250)
"""Host numbers of the routers. None is used twice, so that servers remember nothing of an earlier guest."""
ROUND_TRIP_MS = 40
PROXY_PORT = 3128


class Network(NamedTuple):
    """Behaviour of a guest's router."""

    outgoing: tuple[str, ...] = ("accept",)
    """Rules of nftables for packets from the device. Replies always pass."""
    is_symmetric: bool = False
    """Whether the NAT picks a random port for each destination. Otherwise the NAT keeps the device's port."""
    ip_version: int = 4
    mtu: int = 1500
    has_proxy: bool = False
    """Whether the router runs an HTTP proxy that connects to port 443. Only the proxy resolves names then."""


HOME = Network()
SYMMETRIC_NAT = Network(is_symmetric=True)
NO_UDP = Network(("meta l4proto tcp accept",))
ONLY_TCP_443 = Network(("tcp dport 443 accept",))
ONLY_TLS_443 = Network(
    (
        "ct mark 1 accept",
        "tcp dport 443 @ih,0,16 0x1603 ct mark set 1 accept",  # the first bytes are a handshake record of TLS
        "tcp dport 443 @ih,0,8 0-255 drop",  # any other first bytes
        "tcp dport 443 accept",  # the handshake of TCP
    )
)
CONNECT_PROXY = Network((), has_proxy=True)
ONLY_IPV6 = Network(ip_version=6)
SMALL_MTU = Network(mtu=1280)


class Device(NamedTuple):
    """Computer or phone of a guest."""

    host: int
    directory: Path
    """Home directory."""
    command: tuple[str, ...]
    """Prefix that runs a command on the device, with its name resolution and its proxy setting."""


class Internet:
    """The routers and devices of guests, and their way to some servers."""

    def __init__(self, hosts: HostNetwork, directory: Path, names: Mapping[str, Sequence[int]]) -> None:
        """`names` has the hosts to which each name resolves. Those hosts need the addresses of `add_public_addresses`."""
        self.hosts = hosts
        self._directory = directory
        self._servers = {server for servers in names.values() for server in servers}
        # Chromium appends a dot to the names of STUN and TURN servers.
        self._records = "".join(
            f"{public_address(server, version)} {name} {name}.\n"
            for name, servers in names.items()
            for server in servers
            for version in (4, 6)
        )
        self._routers = iter(ROUTERS)
        hosts.add_distant_site(*ROUTERS).shape(round_trip_ms=ROUND_TRIP_MS)

    @contextmanager
    def device(self, network: Network) -> Iterator[Device]:
        """Create a device behind a router of its own. A proxy runs during the block."""
        router = next(self._routers)
        host = 1000 + router
        directory = self._directory / f"device-{router}"
        directory.mkdir()
        self._connect(host, router, "wlan0", network)
        command = (*self._resolving(host, directory, "" if network.has_proxy else self._records), f"HOME={directory}")
        if not network.has_proxy:
            yield Device(host, directory, command)
            return
        with self._running_proxy(router) as url:
            yield Device(host, directory, (*command, f"https_proxy={url}"))

    def move_to_mobile_network(self, device: Device) -> None:
        """Replace the device's Wi-Fi by a link to a carrier's symmetric NAT. Connections break without notice."""
        self.hosts.run(device.host, "ip -batch -", "link del wlan0")
        self._connect(device.host, next(self._routers), "rmnet0", SYMMETRIC_NAT)

    def drop_half_of_incoming_datagrams(self, device: Device) -> None:
        """Let the device's router lose half of the UDP packets towards the device, at random."""
        rule = 'insert rule inet firewall forward iifname "eth0" meta l4proto udp numgen random mod 2 == 0 drop'
        self.hosts.run(device.host - 1000, "nft -f -", rule)

    def _connect(self, host: int, router: int, link: str, network: Network) -> None:
        """Create a router, and make it the default route of a host."""
        run = self.hosts.run
        self.hosts.add(router)
        add_public_addresses(self.hosts, router)
        self.hosts.add_behind(host, router, link)
        prefix, suffix = (
            (f"192.168.{router}.", "/24") if network.ip_version == 4 else (f"2001:db8:{router}::", "/64 nodad")
        )
        link_up = f"link set {link} addrgenmode none", f"link set {link} mtu {network.mtu} up"
        run(
            router,
            "ip -batch -",
            f"addr del {self.hosts.address(router)}/16 dev eth0",
            f"addr add {prefix}1{suffix} dev {link}",
            f"addr add fe80::1/64 dev {link} nodad",
            *link_up,
        )
        run(router, "sh -e", "cd /proc/sys/net; echo 1 > ipv4/ip_forward; echo 1 > ipv6/conf/all/forwarding")
        run(
            router,
            "nft -f -",
            "table inet firewall {",
            "chain forward { type filter hook forward priority 0; policy drop;",
            'iifname "eth0" ct state established,related accept',
            *(f'iifname "{link}" {rule}' for rule in network.outgoing),
            "}",
            # A tracked datagram from outside would occupy its port, and the NAT would choose another one for the device.
            'chain input { type filter hook input priority 0; iifname "eth0" meta l4proto udp drop; }',
            "}",
            "table ip nat {",
            "chain after { type nat hook postrouting priority srcnat;",
            f'oifname "eth0" masquerade {"fully-random" if network.is_symmetric else ""}',
            "}",
            "}",
        )
        run(host, "ip -batch -", f"addr add {prefix}2{suffix} dev {link}", *link_up, f"route add default via {prefix}1")
        if network.ip_version == 6:
            for server in self._servers:
                run(server, "ip -batch -", f"route add {prefix}/64 via {public_address(router, 6)}")

    def _resolving(self, host: int, directory: Path, records: str) -> tuple[str, ...]:
        """Return the prefix of a command on a host that resolves only these records. Variables may follow the prefix."""
        (directory / "hosts").write_text(f"127.0.0.1 localhost\n{records}")
        (directory / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        # `ip netns exec` gives the command a mount namespace of its own.
        script = 'for file in hosts resolv.conf; do mount --bind "$0/$file" /etc/$file; done; exec "$@"'
        return (*self.hosts.command(host), "sh", "-ec", script, str(directory), "env", "-i", "PATH=/usr/bin:/bin")

    @contextmanager
    def _running_proxy(self, router: int) -> Iterator[str]:
        """Run tinyproxy on a router during the block, and yield its URL."""
        directory = self._directory / f"proxy-{router}"
        directory.mkdir()
        address, config, log = f"192.168.{router}.1", directory / "tinyproxy.conf", directory / "proxy.log"
        config.write_text(f'Listen {address}\nPort {PROXY_PORT}\nTimeout 600\nConnectPort 443\nLogFile "{log}"\n')
        log.touch()
        command = [*self._resolving(router, directory, self._records), "tinyproxy", "-d", "-c", config]
        with subprocess.Popen(command) as process:
            try:
                poll_until(lambda: "Accepting connections" in log.read_text() or process.poll() is not None)
                assert process.poll() is None, "tinyproxy has ended"
                yield f"http://{address}:{PROXY_PORT}"
            finally:
                process.kill()


def add_public_addresses(hosts: HostNetwork, host: int) -> None:
    """Give an existing host a public address of each IP version."""
    hosts.run(
        host,
        "ip -batch -",
        f"addr add {public_address(host)}/24 dev eth0",
        f"addr add {public_address(host, 6)}/64 dev eth0 nodad",
        f"addr add fe80::{host}/64 dev eth0 nodad",  # a router needs a link-local address for neighbour discovery
    )
