"""Command `palaver cluster`: admission of nodes to a cluster, and a local cluster for experiments."""

import base64
import shlex
import time
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from palaver.cli.local_node import AdminToken, LocalNodeClient, NodeError, Url, find_node
from palaver.cli.options import Json, StateDir, Verbose, find_state_dir, option_seconds, path_parser
from palaver.cli.output import EXIT_FAILED, print_error, print_json, print_result, print_text

if TYPE_CHECKING:
    from palaver.cluster import Authority

cluster = typer.Typer(
    name="cluster",
    description="Manage cluster membership, or try out a cluster.\n\nExample: palaver cluster init",
    no_args_is_help=True,
    context_settings={"help_option_names": ["-h", "--help"]},
)
keys = typer.Typer(name="keys", description="List, renew and revoke keys of the cluster.", no_args_is_help=True)
cluster.add_typer(keys)

AuthorityDir = Annotated[
    Path | None,
    typer.Option(
        "--authority",
        help="Directory of the authority. Default: authority/ in the state directory.",
        metavar="<dir>",
        parser=path_parser("dir"),
    ),
]


def _parse_workers(text: str) -> int:
    """Return the number of workers to admit. The machine's cores are unknown here, so "auto" is the maximum."""
    from palaver.settings.groups import MAX_WORKERS
    from palaver.settings.workers import is_auto

    if is_auto(text):
        return MAX_WORKERS
    if text not in map(str, range(1, MAX_WORKERS + 1)):
        raise typer.BadParameter(f"must be an integer from 1 to {MAX_WORKERS} or auto", param_hint="--workers")
    return int(text)


def _authority_directory(authority: Path | None, state_dir: Path | None) -> Path:
    return authority or find_state_dir(state_dir) / "authority"


def _open_authority(authority: Path | None, state_dir: Path | None) -> Authority:
    from palaver.cluster import Authority

    return Authority.open(_authority_directory(authority, state_dir))


@cluster.command()
def init(
    name: Annotated[str, typer.Option(help="Name of the cluster.")] = "palaver",
    authority: AuthorityDir = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Create the authority of a new cluster.

    The authority is a key pair that admits nodes. Only its owner should be able to read its directory. Nodes do not need it to
    run.

    Example: palaver cluster init --name prod
    """
    from palaver.cluster import Authority

    created = Authority.create(_authority_directory(authority, state_dir), name)
    public = created.trusted[0].hex()
    if json:
        print_json({"cluster": name, "directory": str(created.directory), "publicKey": public})
    else:
        print_text(f"{created.directory}: authority of the cluster {name}, with the public key {public}")
        option = f" --authority {shlex.quote(str(created.directory))}" if authority or state_dir else ""
        print_text(f"next: palaver cluster invite{option} --name NODE --seed HOST:PORT")


@cluster.command()
def invite(
    name: Annotated[str, typer.Option(help="Name of the node, unless it sets node.name.")] = "",
    seed: Annotated[
        list[str] | None, typer.Option(metavar="HOST:PORT", help="Node to contact first. Repeatable.")
    ] = None,
    key: Annotated[
        str | None,
        typer.Option(
            metavar="PUBLIC_KEY",
            help="Public key of the node (`palaver cluster id`), or the keys of its workers. The token then contains no secret.",
        ),
    ] = None,
    ttl: Annotated[
        str, typer.Option(help="Duration of the membership, such as 90d. The default is 100 years.")
    ] = "36500d",
    workers: Annotated[
        str, typer.Option(metavar="N|auto", help="Admit a machine with up to this many workers; auto: 64.")
    ] = "1",
    authority: AuthorityDir = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Print a node invitation: a token that admits one node or machine.

    The token admits one process, unless --workers or a list of keys extends it to the workers of one machine.

    Without --key, the token contains the private key of the node, so keep it secret. If it is used on two machines, both have the
    same identity: only one of them becomes a member, and the other reports the conflict.

    The node needs the token at its first start. Set cluster.invitation to the token or to file:PATH, cluster.host to an address
    that other nodes can reach, and cluster.enabled to true. Under systemd, save the token as
    /etc/palaver/secrets/cluster.invitation. Delete the file afterwards.

    Inviting a key again renews the tickets of the node and of all its workers.

    \b
    Examples:
      palaver cluster invite --name b --seed 192.0.2.1:7882 > b.token
      palaver cluster invite --name c --workers auto > c.token
      palaver cluster invite --key $(palaver cluster id)
    """
    from palaver.core import node_id_of
    from palaver.settings.cluster_rules import parse_seed

    ttl_seconds = int(option_seconds("--ttl", ttl))
    if not ttl_seconds:
        raise typer.BadParameter("must be above 0", param_hint="--ttl")
    for address in seed or ():
        try:
            parse_seed(address)
        except ValueError as error:
            raise typer.BadParameter(str(error), param_hint="--seed") from None
    public_keys = [] if key is None else [_parse_key(part) for part in key.split(",")]
    invitation = _open_authority(authority, state_dir).invite(
        name=name,
        ttl_seconds=ttl_seconds,
        seeds=seed or (),
        public_key=public_keys[0] if public_keys else None,
        workers=_parse_workers(workers),
        worker_keys=public_keys[1:],
    )
    result = {
        "token": invitation.token(),
        "nodeId": node_id_of(invitation.public_key),
        "cluster": invitation.cluster,
        "notAfter": invitation.not_after,
        "holdsKey": bool(invitation.private_key),
        "workers": len(invitation.worker_tickets) + 1,
    }
    print_result(result, invitation.token(), json=json)


@cluster.command("id")
def show_id(
    workers: Annotated[
        str, typer.Option(metavar="N|auto", help="Print the keys that an invitation for this many workers needs.")
    ] = "1",
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Print the public key of the local node.

    The key is stored in the state directory, and is created if there is none.

    Example: palaver cluster invite --key $(palaver cluster id)
    """
    from palaver.cluster import IdentityStore
    from palaver.cluster.membership.invitation import derive_worker_keys

    directory = find_state_dir(state_dir) / "cluster"
    node_keys = IdentityStore(directory).keys()
    public = node_keys.public_key.hex()
    further = [worker.public_key.hex() for worker in derive_worker_keys(node_keys, _parse_workers(workers))]
    result = {"publicKey": public, "nodeId": node_keys.node_id, **({"workerKeys": further} if further else {})}
    print_result(result, ",".join((public, *further)), json=json)


@cluster.command("try")
def try_out(
    nodes: Annotated[int, typer.Option(help="Number of nodes.", min=1, max=64)] = 5, verbose: Verbose = False
) -> None:
    """Start a cluster on this machine and show its members.

    The nodes are `palaver dev` processes without media, on free ports, with temporary state. Open the two printed links, kill a
    node (`kill -9`, the process ids are printed), and watch how the call continues and how the others see the node. Ctrl-C stops
    everything.

    Example: palaver cluster try --nodes 5
    """
    from palaver.cli.local_cluster import run_local_cluster

    run_local_cluster(nodes)


@keys.command("list")
def list_keys(
    authority: AuthorityDir = None, state_dir: StateDir = None, json: Json = False, verbose: Verbose = False
) -> None:
    """List the authority's keys and the admitted nodes.

    Example: palaver cluster keys list
    """
    import msgspec

    ledger = _open_authority(authority, state_dir).ledger
    if json:
        print_json(msgspec.to_builtins(ledger))
        return
    for key in ledger.keys:
        print_text(f"key   {key.id}  {key.state:<9} {_format_date(key.created)}  {key.public_key}")
    workers = Counter(node.machine_id for node in ledger.nodes)
    for node in (node for node in ledger.nodes if not node.machine):
        state = "banned" if node.banned else "ended" if node.not_after < time.time() else "admitted"
        # Ledgers of earlier releases can contain names with control characters.
        name = node.name if node.name.isprintable() else ascii(node.name)
        name += f" (up to {workers[node.node_id]} workers)" if workers[node.node_id] > 1 else ""
        print_text(f"node  {node.node_id}  {state:<9} until {_format_date(node.not_after)}  {name}")


@keys.command()
def rotate(
    tell: Annotated[bool, typer.Option(help="Distribute the new key to the cluster through the running node.")] = True,
    authority: AuthorityDir = None,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Create a new signing key for the authority.

    All nodes get new tickets. The previous key remains valid until it is revoked. A running node distributes the changes to the
    cluster, without restarts. Use `palaver cluster keys tell` to repeat this for nodes that were offline.

    Example: palaver cluster keys rotate
    """
    issuer = _open_authority(authority, state_dir)
    notices = issuer.rotate()
    active = issuer.ledger.keys[0]
    if not json:
        print_text(f"{active.id} is the new signing key: {active.public_key}")
    accepted = _distribute(notices, url, admin_token, state_dir) if tell else 0
    if json:
        print_json({"key": active.id, "publicKey": active.public_key, "serial": issuer.ledger.serial, "told": accepted})


@keys.command()
def revoke(
    what: Annotated[str, typer.Argument(help="Id of a retiring key or of a node.")],
    authority: AuthorityDir = None,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Revoke a key, or ban a node permanently.

    A running node distributes the change to the cluster, without restarts. A banned node needs a new key to join again.
    The id of any worker bans all workers of its invitation.

    \b
    Examples:
      palaver cluster keys revoke 1f2e3d4c
      palaver cluster keys revoke 5a1b…32 hex digits
    """
    issuer = _open_authority(authority, state_dir)
    # Checked first, because a ban has no effect unless the cluster gets it.
    node = find_node(url, admin_token, state_dir)
    scope = ""
    if len(what) == 32:
        ids = issuer.ids_of_machine(what)
        scope = ", with all workers of its machine" if len(ids) > 1 else ""
        # A node stops gossiping at its own ban, and would not spread the others.
        if len(ids) > 1 and node.get("/v1/cluster")["nodeId"] in ids:
            raise NodeError(f"{node.url} is on the machine to ban: send the ban through another machine (--url)")
        bans = [base64.b64encode(issuer.ban(id)).decode() for id in ids]
        try:
            accepted = sum(node.post("/v1/cluster/credentials", {"ban": ban})["taken"] for ban in bans)
        except NodeError as error:
            raise NodeError(
                f"{what} is still a member: {error}; send the current keys to the cluster "
                "(`palaver cluster keys tell`), then repeat this command"
            ) from None
    else:
        _send_notices(node, issuer.notices())  # nodes that only know the revoked key could not verify later notices
        accepted = _send_notices(node, issuer.revoke_key(what))
    print_result({"revoked": what, "told": accepted}, f"{what} is revoked{scope}", json=json)


@keys.command("tell")
def distribute_keys(
    authority: AuthorityDir = None,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Send the current keys and tickets to the cluster again.

    This is for nodes that were offline during a change.

    Example: palaver cluster keys tell
    """
    accepted = _distribute(_open_authority(authority, state_dir).notices(), url, admin_token, state_dir)
    print_result({"told": accepted}, "the node has the keys and tickets, and sends them to its cluster", json=json)


def _distribute(notices: list[bytes], url: str | None, token: str | None, state_dir: Path | None) -> int:
    try:
        return _send_notices(find_node(url, token, state_dir), notices)
    except NodeError as error:
        print_error(f"palaver: the cluster has not received the keys: {error}; repeat with `palaver cluster keys tell`")
        raise typer.Exit(EXIT_FAILED) from None


def _send_notices(node: LocalNodeClient, notices: list[bytes]) -> int:
    encoded = [base64.b64encode(notice).decode() for notice in notices]
    accepted = 0
    for start in range(0, len(encoded), 100):
        body = {"notices": encoded[start : start + 100]}
        accepted += node.post("/v1/cluster/credentials", body)["taken"]
    return accepted


def _parse_key(text: str) -> bytes:
    from palaver.settings.keys import public_key_error

    if reason := public_key_error(text := text.strip()):
        raise typer.BadParameter(reason, param_hint="--key")
    return bytes.fromhex(text)


def _format_date(seconds: int) -> str:
    return time.strftime("%Y-%m-%d", time.gmtime(seconds))
