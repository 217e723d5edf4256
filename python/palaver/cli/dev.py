"""Command `palaver dev`: a development node that needs no configuration and prints links for a first call."""

import contextlib
import errno
import io
import os
import shlex
import shutil
import sys
import time
from json import dumps
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final
from urllib.parse import quote, urlsplit

import typer

from palaver.cli.native_build import BackgroundEngineBuild, can_be_built, ensure_consensus
from palaver.cli.node_process import gateway_url, gossip_information, local_address, run_node, side_port_url
from palaver.cli.options import (
    AppName,
    Assignments,
    GossipPort,
    Host,
    HttpPort,
    Join,
    Json,
    Port,
    StateDir,
    Verbose,
    overrides,
    protocol_name,
)
from palaver.cli.output import print_error, print_json, print_text
from palaver.errors import SettingsError, StartError

if TYPE_CHECKING:
    from palaver.http.side_port import ShortLinks
    from palaver.node import SignalingNode
    from palaver.protocol.types import Role
    from palaver.settings import NodeSettings, Settings
    from palaver.signaling.administration import ModerationService

CERTIFICATE_NOTICE: Final = (
    "Each browser warns once that this is not private, for the certificate is this machine's own: go on to the page\n"
    "(Chrome: Advanced, Proceed; Safari: Show Details, visit this website; Firefox: Advanced, Accept the Risk)."
)

SECOND_NODE_HINT: Final = "or join the node that already runs here, on free ports: palaver dev --join 127.0.0.1:7882"
"""Hint for the case that the default ports are in use, usually by another development node."""

ENGINE_BUILD_NOTICE: Final = (
    "palaver: the native media engine is being built in the background, which takes some minutes. This node then "
    "switches to it by itself, and calls continue. Until then, calls only support a handful of participants, and OBS, "
    "FFmpeg, players and applications made for LiveKit get an error with the time to wait"
)

PARTICIPANTS: Final[tuple[tuple[str, Role], ...]] = (("alice", "owner"), ("bob", "participant"))
"""Participants for whom a join link is printed."""


def dev(
    host: Host = None,
    port: Port = None,
    http_port: HttpPort = None,
    join: Join = None,
    gossip_port: GossipPort = None,
    room: Annotated[str, typer.Option(help="Room of the join links.")] = "demo",
    state_dir: StateDir = None,
    app: AppName = None,
    assign: Assignments = None,
    json: Json = False,
    verbose: Verbose = False,
    lan: Annotated[
        bool,
        typer.Option(
            "--lan", help="Let phones and other devices on the local network join, over HTTPS and with a QR code."
        ),
    ] = False,
) -> None:
    """Run a node for development.

    The node listens on loopback and includes a development key, a meeting page and a media node. The command prints the
    addresses, a link for each of two participants (open both to start a call), and a link for guests. Ctrl-C stops the node.

    Unless other machines can reach the node, local pages need no token, and the command prints the options for PeerJS, y-webrtc
    and Palaver's client.

    The node also forms a cluster: start another one in a second terminal with --join. It uses free ports and its own state. With
    --lan, the page is served at this machine's network address, which --host selects if there are several.

    \b
    Examples:
      palaver dev
      palaver dev --lan
      palaver dev --join 127.0.0.1:7882
      palaver dev --port 0 --http-port 0 --room lab --json
    """
    from msgspec.structs import replace

    from palaver.settings import dev_settings
    from palaver.settings.dev import lan_host

    room = protocol_name("--room", room)
    flags = overrides(
        assign, host=host, port=port, http_port=http_port, join=join, gossip_port=gossip_port, app=app, verbose=verbose
    )
    settings = dev_settings(state=state_dir, environ=os.environ, overrides=flags, lan=lan)
    if settings.gateway.workers > 1:
        raise SettingsError("gateway.workers is for `palaver serve`; `palaver dev` is one process")
    ensure_consensus(settings.cluster)
    # The system selects a free port when the socket is bound, which avoids a race with other processes.
    if http_port == 0 and not lan:
        settings = replace(settings, http=replace(settings.http, port=0))
    directory = Path(settings.node.state_dir)
    node_directory = claim_state_dir(directory)
    settings = replace(settings, node=with_node_number(settings.node, node_directory))
    engine_build = BackgroundEngineBuild() if can_be_built(settings.media) else None

    async def announce(node: SignalingNode) -> None:
        host, http_port = node.http_address
        http = (lan_host(settings.http) if lan else host, http_port)
        info = node_information(settings, room, node.gateway_address, http) | gossip_information(node)
        code = await guest_code(node.plane.administration, room)
        info["guests"] = f"{info['http']}/#{code}"
        if settings.doors.whip:
            info["whip"] = whip_url(settings, node.gateway_address, code)
        if settings.doors.livekit:
            info["livekit"] = livekit_variables(settings, node.gateway_address)
        if settings.anonymous.origins:
            info["anonymous"] = anonymous_options(settings, room, node.gateway_address)
        if lan:
            add_short_links(info, node.side_port.short_links)
        if json:
            print_json(info)
        elif sys.stdout.isatty():
            _print_panel(info)
        else:
            print_text(information_text(info, own_command()))
        if engine_build is not None:
            engine_build.start()
            print_error(ENGINE_BUILD_NOTICE)

    try:
        run_node(settings, announce, engine_build=engine_build)
    except StartError as error:
        is_port_in_use = isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.EADDRINUSE
        if not is_port_in_use or node_directory == directory or settings.cluster.seeds:
            raise
        raise StartError(f"{error}; {SECOND_NODE_HINT}") from error


MAX_DEV_NODES: Final = 64
"""Maximum number of development nodes per state directory. For more, choose another one with --state-dir."""


def claim_state_dir(directory: Path) -> Path:
    """Lock and return the first state directory that no other node uses: `directory`, `directory/node-2`, and so on.

    The directory remains locked until this process ends. Raises StartError if all are in use.
    """
    from palaver.node.state_lock import StateDirectoryInUse, StateLock

    for number in range(1, MAX_DEV_NODES + 1):
        node_directory = directory if number == 1 else directory / f"node-{number}"
        lock = StateLock.of(node_directory)
        if not lock.is_held:
            with contextlib.suppress(StateDirectoryInUse):
                lock.acquire()
                return node_directory
    raise StartError(
        f"{directory}: {MAX_DEV_NODES} nodes already use this state directory; choose another one with --state-dir"
    )


def with_node_number(node: NodeSettings, node_directory: Path) -> NodeSettings:
    """Return the node settings with `node_directory` as state directory. A directory `node-N` adds "-N" to the node's name."""
    from msgspec.structs import replace

    number = node_directory.name.removeprefix("node-") if node_directory != Path(node.state_dir) else ""
    return replace(node, state_dir=str(node_directory), name=f"{node.name}-{number}" if number else node.name)


def node_information(settings: Settings, room: str, gateway: tuple[str, int], http: tuple[str, int]) -> dict[str, Any]:
    """Return the URLs, admin token and join links of a development node, in the format of --json."""
    from palaver.auth.tokens import mint
    from palaver.http.pages import gateway_url_for
    from palaver.settings import DEV_KEY_ID

    page = side_port_url(settings, http)
    participants = []
    for identity, role in PARTICIPANTS:
        token = mint(
            DEV_KEY_ID,
            settings.auth.keys[DEV_KEY_ID],
            identity=identity,
            room=room,
            role=role,
            ttl_seconds=settings.auth.max_ttl_seconds,
            audience=settings.auth.audience or None,
            now=time.time(),
        )
        link = f"{page}/#token={token}&room={quote(room, safe='')}"
        participants.append({"identity": identity, "role": role, "token": token, "link": link})
    url = gateway_url(settings, gateway)
    return {
        "gateway": gateway_url_for(url, {"Host": local_address(http)}, bool(settings.http.tls_certificate)),
        "http": page,
        "console": f"{page}/console",
        "adminToken": settings.http.admin_token,
        "room": room,
        "stateDir": settings.node.state_dir,
        "hours": settings.auth.max_ttl_seconds / 3600,
        "participants": participants,
    }


async def guest_code(administration: ModerationService, room: str) -> str:
    """Return the code of the room's permanent guest invitation. Creates the invitation unless an earlier run has stored one."""
    from palaver.protocol.methods.invitation import CreateInvitation
    from palaver.records.write_queue import completed
    from palaver.signaling.administration import OPERATOR

    request = CreateInvitation(ttl_s=None)
    wanted_terms = request.role, None, request.uses, request.knock, request.name
    for invitation in administration.invitations.of_room(room, OPERATOR.rank):
        terms = invitation.role, invitation.until, invitation.uses, invitation.knock, invitation.name
        if invitation.by == OPERATOR.identity and terms == wanted_terms:
            break
    else:
        invitation = await completed(administration.invite(room, request, OPERATOR))
    assert invitation.code is not None, "the operator sees every code"
    return invitation.code


def whip_url(settings: Settings, gateway: tuple[str, int], code: str) -> str:
    """Return the WHIP URL at which encoders such as OBS publish with this invitation code."""
    return f"{'https' if settings.has_gateway_tls else 'http'}://{local_address(gateway)}/whip/{code}"


def livekit_variables(settings: Settings, gateway: tuple[str, int]) -> dict[str, str]:
    """Return the environment variables with which applications made for LiveKit find the node."""
    from palaver.settings import DEV_KEY_ID

    return {
        "LIVEKIT_URL": f"{'wss' if settings.has_gateway_tls else 'ws'}://{local_address(gateway)}",
        "LIVEKIT_API_KEY": DEV_KEY_ID,
        "LIVEKIT_API_SECRET": settings.auth.keys[DEV_KEY_ID],
    }


def anonymous_options(settings: Settings, room: str, gateway: tuple[str, int]) -> dict[str, dict[str, Any]]:
    """Return the options with which each library connects without a token."""
    from palaver.settings.addresses import local_host

    host, port, scheme = local_host(gateway[0]), gateway[1], "wss" if settings.has_gateway_tls else "ws"
    options: dict[str, dict[str, Any]] = {
        "peerjs": {"host": host, "port": port, "secure": settings.has_gateway_tls},
        "yWebrtc": {"signaling": [f"{scheme}://{host}:{port}/y-webrtc"]},
    }
    if settings.anonymous.rooms:
        options["palaver"] = {"room": settings.anonymous.rooms[0].replace("*", room), "anonymous": True}
    return options


def add_short_links(info: dict[str, Any], links: ShortLinks) -> None:
    """Add a short link for each participant, which fits into a QR code and can be typed on a phone."""
    page = info["http"]
    for participant in info["participants"]:
        participant["short"] = page + links.add(participant["link"].removeprefix(page))


def information_text(info: dict[str, Any], command: str = "palaver") -> str:
    """Format the result of `node_information` for the terminal. `command` is how the user invokes palaver."""
    from palaver.settings.addresses import LOCAL_HOSTS

    lines = [
        f"gateway    {info['gateway']}",
        f"side port  {info['http']}  (/livez, /readyz, /metrics)",
        f"state      {info['stateDir']}",
        f"room       {info['room']}",
    ]
    guest = info["participants"][-1]
    if "gossip" in info:
        lan = " --lan" if "short" in guest else ""
        lines += [f"to join    {command} dev{lan} --join {info['gossip']}"]
    lines += ["", f"Open both links; they are good for {info['hours']:g} hours:"]
    lines += [
        f"{participant['identity']} ({participant['role']}): {participant['link']}"
        for participant in info["participants"]
    ]
    if "guests" in info:
        lines += ["", f"Others can join as guests and choose their name: {info['guests']}"]
    if "whip" in info:
        lines += [f"OBS and FFmpeg publish here, and players watch with /whep instead of /whip: {info['whip']}"]
    if "livekit" in info:
        variables = " ".join(f"{name}={shlex.quote(value)}" for name, value in info["livekit"].items())
        lines += [f"Applications made for LiveKit need: {variables}"]
    if "anonymous" in info:
        lines += _anonymous_lines(info)
    lines += ["", f"To manage the node, open {info['console']} with the admin token {info['adminToken']}"]
    page = urlsplit(info["http"])
    if page.scheme == "http" and page.hostname not in LOCAL_HOSTS:
        lines += ["", f"Browsers block the camera on a page from {page.hostname} without HTTPS: add --lan"]
    if "short" in guest:
        lines += ["", CERTIFICATE_NOTICE]
    return "\n".join(lines)


def _anonymous_lines(info: dict[str, Any]) -> list[str]:
    calls = {
        "peerjs": "PeerJS     new Peer(OPTIONS)",
        "yWebrtc": "y-webrtc   new WebrtcProvider(name, doc, OPTIONS)",
        "palaver": f"Palaver    new Palaver({dumps(info['gateway'])}).join(OPTIONS)",
    }
    lines = [calls[library].replace("OPTIONS", dumps(options)) for library, options in info["anonymous"].items()]
    return ["", "Peer-to-peer programs need no token:", *lines]


def own_command() -> str:
    """Return the command to print in hints: "palaver" if it is on PATH, otherwise the path by which it was started."""
    path = sys.argv[0]
    return path if Path(path).name == "palaver" and shutil.which("palaver") is None else "palaver"


def _print_panel(info: dict[str, Any]) -> None:
    from rich.console import Console
    from rich.panel import Panel
    from rich.text import Text

    summary, _, links = information_text(info, own_command()).partition("\n\n")
    console = Console(highlight=False)
    console.print(Panel(Text(summary), title="palaver dev", title_align="left", expand=False))
    # Links are printed outside of the panel and without line breaks, so that they can be clicked and copied.
    console.print(Text(links), soft_wrap=True)
    if "short" in info["participants"][-1]:
        console.print("For phones on this network:")
        console.print(Text(qr_code(info["guests"]), style="#ffffff on #000000"), soft_wrap=True)
    console.print(Text("Ctrl-C stops the node.", style="dim"))


QR_BORDER: Final = 2
"""Width of a QR code's quiet zone, in modules. The standard requires 4, but phones accept 2, which saves two lines."""


def qr_code(text: str) -> str:
    """Return a QR code of half-block characters. Prints the light modules, so it needs light text on a dark background."""
    import segno

    lines = io.StringIO()
    segno.make_qr(text, error="l").terminal(lines, border=QR_BORDER, compact=True)
    return lines.getvalue()
