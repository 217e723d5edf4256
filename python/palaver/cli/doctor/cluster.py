"""Checks of the cluster before a start: credentials, reachable seeds, and the announced address."""

import asyncio
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from palaver.base.net.outgoing import is_loopback
from palaver.base.storage.presence import exists
from palaver.base.tasks import run_in_daemon_thread
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning
from palaver.cli.doctor.nats import check_cluster_subjects
from palaver.cluster.membership.bootstrap import Address, BootstrapConfig
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.cluster.membership.identity import IDENTITY_FILE, Credentials, IdentityStore, check_invitation
from palaver.cluster.membership.manager import format_address
from palaver.cluster.membership.seed_filter import other_nodes
from palaver.errors import SettingsError
from palaver.node.expiry import TICKET_WARNING_SECONDS
from palaver.settings import ClusterSettings
from palaver.settings.addresses import host_addresses, url_host
from palaver.settings.cluster_rules import parse_advertised
from palaver.settings.remarks import explain_loopback_advertised, is_loopback_advertised
from palaver.settings.tls import format_time


async def check(target: CheckTarget) -> list[Finding]:
    cluster = target.settings.cluster
    if target.running is not None or not cluster.enabled:
        return []
    findings = await run_in_daemon_thread(lambda: list(_check_credentials(target)))
    credentials = await run_in_daemon_thread(_usable_credentials, target)
    if cluster.nats:
        name = cluster.name if credentials is None else credentials.cluster
        return findings + await check_cluster_subjects(cluster, name, target.timeout)
    findings += check_announced_address(cluster, await run_in_daemon_thread(host_addresses))
    stored_seeds = () if credentials is None else credentials.seeds
    return findings + await _check_seeds(cluster, (*cluster.seeds, *stored_seeds), target.timeout)


def _usable_credentials(target: CheckTarget) -> Credentials | None:
    """Return the cluster credentials that the node would start with, or None if they are missing or invalid."""
    cluster, store = target.settings.cluster, IdentityStore(target.state_dir / "cluster")
    if cluster.secret:  # stored credentials from an earlier invitation do not apply
        return None
    with suppress(SettingsError):
        if cluster.invitation and (invitation := store.invitation(cluster.invitation)) is not None:
            return Credentials.of(invitation)
        if cluster.invitation or cluster.admission == "authorities":
            return store.credentials()
    return None


def _check_credentials(target: CheckTarget) -> Iterator[Finding]:
    """Check the node's credentials for the cluster: its invitation, or its stored key and admission ticket. Creates no file."""
    cluster, directory = target.settings.cluster, target.state_dir / "cluster"
    try:
        check_invitation(target.settings, target.state_dir)
    except SettingsError as error:
        yield Finding(f"cluster.invitation: {error}")
        return
    if cluster.invitation:
        yield from _check_invitation(cluster.invitation, directory)
        return
    if not exists(directory / IDENTITY_FILE):
        if cluster.admission == "authorities" and not cluster.secret:
            yield Finding(
                "cluster.admission is by authorities, but this node has no ticket; get its public key with "
                "`palaver cluster id`, and create a cluster.invitation on the machine of the authority with "
                "`palaver cluster invite --key …`"
            )
        return
    try:
        keeper = NodeCredentialManager(cluster, directory, renews=False)
    except SettingsError as error:
        yield Finding(str(error))
        return
    if keeper.credentials is not None:
        yield from check_ticket(keeper.credentials.not_after, time.time())
    if keeper.kind == "keys":
        yield from check_own_key(cluster.keys, keeper.keys.public_key.hex())


def _check_invitation(text: str, directory: Path) -> Iterator[Finding]:
    """Report why the node would reject cluster.invitation at its start, or that the node's admission ticket expires soon."""
    store = IdentityStore(directory)
    try:
        invitation = store.invitation(text)
        own = store.keys().public_key if exists(directory / IDENTITY_FILE) else None
    except SettingsError as error:
        yield Finding(f"cluster.invitation: {error}")
        return
    if invitation is None or (invitation.public_key == own and store.has_newer_credentials(invitation)):
        credentials = store.credentials()  # the credentials from this invitation, or newer ones
        yield from check_ticket(credentials.not_after if credentials is not None else None, time.time())
    elif invitation.not_after < time.time():
        yield Finding("cluster.invitation has expired: request a new one (`palaver cluster invite`)")
    elif invitation.public_key != own and (own or not invitation.private_key):
        yield Finding(
            "cluster.invitation is for another node than the one in this state directory: get the public key of "
            "this node with `palaver cluster id`, and invite the node with `palaver cluster invite --key …` on the "
            "machine of the authority"
        )
    else:
        yield from check_ticket(invitation.not_after, time.time())


def check_ticket(end: float | None, now: float) -> Iterator[Finding]:
    """Report a ticket that has expired or expires soon. `end` is the expiry as Unix time, or None without a ticket."""
    if end is None:
        return
    subject = "the ticket of this node for its cluster"
    advice = "renew it with `palaver cluster invite --key KEY` (`palaver cluster id` prints KEY)"
    if end < now:
        yield Finding(f"{subject} has expired: {advice}")
    elif end - now < TICKET_WARNING_SECONDS:
        days = round((end - now) / 86_400)
        when = f"in {days} days" if days > 1 else f"on {format_time(end)}"
        yield warning(f"{subject} expires {when}: {advice}")


def check_own_key(listed: Sequence[str], own: str) -> Iterator[Finding]:
    """Warn if the node's public key `own` is missing in the allow-list cluster.keys: nodes with the same list reject the node."""
    if own not in map(str.lower, listed):
        yield warning(
            "the key of this node is missing in cluster.keys, so nodes with the same list refuse this node: add "
            f"the key on each of them, {own}"
        )


def check_announced_address(cluster: ClusterSettings, own: tuple[str, ...]) -> Iterator[Finding]:
    """Warn if cluster.advertise is not among `own`, the addresses of this machine's network interfaces."""
    advertised = parse_advertised(cluster.advertise)
    if advertised is not None and advertised[0] not in (*own, cluster.host) and not advertised[0].startswith("127."):
        yield warning(
            f"cluster.advertise is {cluster.advertise}, which is not an address of this machine "
            f"({', '.join(own) or 'it has none'}): other nodes can only reach this one if that address forwards UDP "
            "and TCP to this machine; otherwise use an address of this machine"
        )


async def _check_seeds(cluster: ClusterSettings, names: Sequence[str], seconds: float) -> list[Finding]:
    """Report seeds that cannot be resolved, and an error if none of the other nodes among them accepts a TCP connection."""
    config = BootstrapConfig(names)
    seeds = await run_in_daemon_thread(config.get_seed_nodes)
    findings = [Finding(f"cluster.seeds: {problem}; correct or remove the seed") for problem in config.problems]
    host, port = parse_advertised(cluster.advertise) or (cluster.host, None)
    seeds = other_nodes(seeds, f"{url_host(cluster.host)}:{cluster.port}", f"{url_host(host)}:{port or cluster.port}")
    if misdirected := check_loopback_advertised(cluster, seeds):
        return findings + misdirected
    if seeds and not await reachable_seeds(seeds, seconds):
        findings.append(
            Finding(
                f"no seed answers over TCP ({', '.join(names)}), so this node would be alone: start one of them, or "
                "allow cluster.port, UDP and TCP, in the firewall"
            )
        )
    return findings


def check_loopback_advertised(cluster: ClusterSettings, seeds: Sequence[Address]) -> list[Finding]:
    """Report a loopback address in cluster.advertise if a seed is on another machine. `seeds` are resolved addresses."""
    if not is_loopback_advertised(cluster):
        return []
    remote = [seed for seed in seeds if not is_loopback(seed[0]) and seed[0] not in host_addresses()]
    return [Finding(explain_loopback_advertised(cluster, format_address(seed))) for seed in remote[:1]]


async def reachable_seeds(seeds: Sequence[Address], seconds: float) -> list[Address]:
    """Return the seeds that accept TCP connections."""
    answered = await asyncio.gather(*(accepts_connection(*seed, seconds) for seed in seeds))
    return [seed for seed, is_reachable in zip(seeds, answered, strict=True) if is_reachable]


async def accepts_connection(host: str, port: int, seconds: float) -> bool:
    """Return whether an IP address accepts a TCP connection."""
    try:
        async with asyncio.timeout(seconds):
            _, writer = await asyncio.open_connection(host, port)
    except OSError:  # includes TimeoutError
        return False
    writer.close()
    return True
