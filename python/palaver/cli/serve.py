"""Command `palaver serve`: a production node, or the supervisor of several workers."""

import os
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from palaver.cli.native_build import ensure_consensus
from palaver.cli.node_process import gateway_url, gossip_information, run_node, side_port_url
from palaver.cli.options import (
    AppName,
    Assignments,
    Config,
    Domain,
    GossipPort,
    Host,
    HttpPort,
    Join,
    Json,
    Port,
    StateDir,
    Verbose,
    Workers,
    find_state_dir,
    overrides,
)
from palaver.cli.output import print_error, print_json
from palaver.cli.stop_signals import process_stop
from palaver.errors import SettingsError

if TYPE_CHECKING:
    from palaver.node import SignalingNode
    from palaver.settings import Settings


def serve(
    config: Config = None,
    domain: Domain = None,
    host: Host = None,
    port: Port = None,
    http_port: HttpPort = None,
    join: Join = None,
    gossip_port: GossipPort = None,
    state_dir: StateDir = None,
    workers: Workers = None,
    app: AppName = None,
    assign: Assignments = None,
    json: Json = False,
    verbose: Verbose = False,
    worker: Annotated[str | None, typer.Option(hidden=True)] = None,
) -> None:
    """Run a node for production.

    Settings come from the file, the environment and the options, in ascending order of priority. SIGTERM or Ctrl-C first moves
    the clients to other nodes; a second signal ends that wait, and a third stops the node at once. SIGHUP reloads the settings.
    With --workers, several nodes share one port, and signals apply to all of them.

    \b
    Examples:
      palaver serve --domain call.example.org
      palaver serve --config palaver.toml
      palaver serve -c palaver.toml --port 8443 --set log.level=debug
      palaver serve -c palaver.toml --join 192.0.2.1:7882
      palaver serve -c palaver.toml --workers auto
      palaver serve -c palaver.toml --app clinic:app
    """
    import asyncio

    from msgspec.structs import replace

    from palaver import settings as sources
    from palaver.cli.service_manager import (
        inherited_sockets,
        open_sockets,
        warn_of_unused_host,
        warn_of_unused_port,
        with_socket_address,
    )
    from palaver.cli.workers import SupervisorPipe, end_with_supervisor, parse_worker, receive_invitation, supervise
    from palaver.cluster.membership.identity import node_name
    from palaver.settings.domain import read_or_create_secret
    from palaver.settings.load import given_values, has_auto_workers, has_host_selector, secret_files

    flags = overrides(
        assign,
        domain=domain,
        host=host,
        port=port,
        http_port=http_port,
        join=join,
        gossip_port=gossip_port,
        workers=workers,
        app=app,
        verbose=verbose,
    )
    this_worker = receive_invitation(parse_worker(worker)) if worker is not None else None
    if this_worker is not None:
        process_stop.handle_supervisor_signals()
        supervisor = SupervisorPipe()
    listeners = inherited_sockets(os.environ) if this_worker is None else open_sockets(this_worker.listeners)

    secrets: dict[Path, str] = {}

    def read_secret(file: Path) -> str:
        """Keep a generated secret whose file is lost, because a reload would otherwise invalidate all tokens."""
        if file not in secrets or file.exists():
            secrets[file] = read_or_create_secret(file)
        return secrets[file]

    def load_settings() -> Settings:
        settings = sources.load(config, environ=os.environ, overrides=flags, state=state_dir, read_secret=read_secret)
        if not (settings.auth.keys or settings.auth.jwks or settings.anonymous.origins):
            raise SettingsError(
                f"{config or 'settings'}: auth.keys is empty, so no client could join: add a key there or in "
                "PALAVER_AUTH__KEYS__<id>, or key sets in auth.jwks, or set anonymous.origins; --domain and "
                "`palaver dev` create a key"
            )
        directory = find_state_dir(state_dir, settings)
        settings = replace(settings, node=replace(settings.node, state_dir=str(directory)))
        settings = replace(settings, node=replace(settings.node, name=node_name(settings)))
        has_host = bool(listeners) and "gateway.host" in given_values(config, flags, os.environ)
        settings = with_socket_address(listeners, settings, has_host=has_host)
        return settings if this_worker is None else sources.worker_settings(settings, this_worker)

    settings = load_settings()
    if this_worker is None and not listeners:  # a restart would lose the sockets of systemd
        ensure_consensus(settings.cluster)
    if listeners and this_worker is None:
        given = given_values(config, flags, os.environ)
        warn_of_unused_host(listeners, given.get("gateway.host"))
        warn_of_unused_port(listeners, given.get("gateway.port", 0))
    public_url = settings.node.domain and settings.gateway.url
    if not json and has_auto_workers(config, os.environ, flags):
        print_error(f"palaver: gateway.workers is auto, which is {settings.gateway.workers} on this machine")
    if this_worker is None and settings.gateway.workers > 1:
        command = [sys.executable, "-m", "palaver.cli", *sys.argv[1:], *([] if json else ["--json"])]
        if has_host_selector(config, os.environ, flags):  # a worker's own lookup could yield another address
            command += ["--set", f"cluster.host={settings.cluster.host}"]
        sys.exit(supervise(settings, command, lambda nodes: _print_workers(nodes, public_url, json), listeners))

    tasks: list[asyncio.Task[None]] = []  # the event loop holds only weak references

    def announce(node: SignalingNode) -> None:
        if settings.node.domain and (this_worker is None or this_worker.number == 1):
            directory = Path(settings.node.state_dir).absolute()
            explaining = _explain_invitations(node, directory if this_worker is None else directory.parent)
            tasks.append(asyncio.create_task(explaining, name="advice on invitations"))
        gateway = gateway_url(settings, node.gateway_address)
        http = side_port_url(settings, node.http_address)
        cluster = gossip_information(node)
        if this_worker is not None:
            own_address = node.gateway_address[0], this_worker.own_ports[this_worker.number - 1]
            addresses = {"gateway": gateway, "ownGateway": gateway_url(settings, own_address), "http": http}
            supervisor.announce(addresses if this_worker.invitation else addresses | cluster)
            end_with_supervisor()
        elif json:
            print_json({"gateway": gateway, "http": http, **cluster})
        else:
            others = "".join(f", {key} {value}" for key, value in cluster.items() if key != "nodeId")
            print_error(f"palaver: clients {public_url or gateway}, side port {http}{others}")

    reload_source = sources.Source(
        load_settings, () if config is None else (config,), lambda: secret_files(config, os.environ, flags)
    )
    run_node(settings, announce, reload_source, this_worker, listeners)


async def _explain_invitations(node: SignalingNode, state_dir: Path) -> None:
    """Print how to invite a guest, once the node has its certificate. A link would be a secret, which no log may contain."""
    await node.wait_for_certificate()
    command = shlex.join([*_find_program(), "invite", "demo", "--state-dir", str(state_dir)])
    advice = f"; to invite a guest, run as root or as the node's user: {command}"
    print_error(f"palaver: {node.settings.node.domain} is ready{advice if node.settings.http.admin_token else ''}")


def _find_program() -> list[str]:
    """Return the words that run this installation's `palaver` from any directory, whatever the user's PATH."""
    script = Path(sys.executable).with_name("palaver")
    return [str(script)] if os.path.isfile(script) else [sys.executable, "-m", "palaver"]


def _print_workers(nodes: list[dict[str, Any]], public_url: str, json: bool) -> None:
    """Print the addresses of all workers."""
    gateway = nodes[0]["gateway"]
    if json:
        print_json({"gateway": gateway, "http": nodes[0]["http"], "workers": nodes})
        return
    print_error(f"palaver: clients {public_url or gateway}, {len(nodes)} workers")
    for node in nodes:
        gossip = f", gossip {node['gossip']}" if "gossip" in node else ""
        addresses = f"port of its own {node['ownGateway']}, side port {node['http']}{gossip}"
        print_error(f"palaver: worker {node['worker']}: process {node['pid']}, {addresses}")
