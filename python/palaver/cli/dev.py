from __future__ import annotations

import contextlib
import errno
import io
import os
import shlex
import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from palaver.cli.options import Assignments, GossipPort, Host, HttpPort, Join, Json, Port, StateDir, Verbose, overrides
from palaver.cli.output import print_error, print_json, print_text
from palaver.errors import SettingsError, StartError

if TYPE_CHECKING:
    from palaver.http.short_links import ShortLinks
    from palaver.node import SignalingNode
    from palaver.protocol.types import Role
    from palaver.settings import NodeSettings, Settings
    from palaver.signaling.administration import Administration

DEVELOPMENT_WARNING: Final = (
    "Each browser warns once that this is not private, for the certificate is this machine's own: go on to the page\n"
    "(Chrome: Advanced, Proceed; Safari: Show Details, visit this website; Firefox: Advanced, Accept the Risk)."
)

SECOND_NODE_HINT: Final = "or join the node that already runs here, on free ports: palaver dev --join 127.0.0.1:7882"
"""Hint for the case that the default ports are in use, usually by another development node."""

ENGINE_BUILD_NOTICE: Final = (
    "palaver: the native media engine is being built in the background, which takes some minutes. The next start "
    "uses it; until then, calls only support a handful of participants"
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

    from palaver.cli.native_build import build_in_background, can_be_built
    from palaver.cli.node_process import gossip_information, run_node
    from palaver.cli.protocol_names import protocol_name
    from palaver.settings import dev_settings
    from palaver.settings.dev import lan_host

    room = protocol_name("--room", room)
    flags = overrides(
        assign, host=host, port=port, http_port=http_port, join=join, gossip_port=gossip_port, verbose=verbose
    )
    settings = dev_settings(state=state_dir, environ=os.environ, overrides=flags, lan=lan)
    if settings.gateway.workers > 1:
        raise SettingsError("gateway.workers is for `palaver serve`; `palaver dev` is one process")
    # The system selects a free port when the socket is bound, which avoids a race with other processes.
    if http_port == 0 and not lan:
        settings = replace(settings, http=replace(settings.http, port=0))
    directory = Path(settings.node.state_dir)
    slot = claim_state_dir(directory)
    settings = replace(settings, node=with_node_number(settings.node, slot))
    builds = can_be_built(settings.media)
    if builds:
        settings = replace(settings, media=replace(settings.media, engine="aiortc"))

    def announce(node: SignalingNode) -> None:
        host, http_port = node.http_address
        http = (lan_host(settings.http) if lan else host, http_port)
        welcome = node_information(settings, room, node.gateway_address, http) | gossip_information(node)
        code = guest_code(node.plane.administration, room)
        welcome["guests"] = f"{welcome['http']}/#{code}"
        if settings.doors.whip:
            welcome["whip"] = whip_url(settings, node.gateway_address, code)
        if settings.doors.livekit:
            welcome["livekit"] = livekit_variables(settings, node.gateway_address)
        if lan:
            add_short_links(welcome, node.side_port.short_links)
        if json:
            print_json(welcome)
        elif sys.stdout.isatty():
            _print_panel(welcome)
        else:
            print_text(information_text(welcome, own_command()))
        if builds:
            build_in_background()
            print_error(ENGINE_BUILD_NOTICE)

    try:
        run_node(settings, announce)
    except StartError as error:
        taken = isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.EADDRINUSE
        if not taken or slot == directory or settings.cluster.seeds:
            raise
        raise StartError(f"{error}; {SECOND_NODE_HINT}") from error


MAX_DEV_NODES: Final = 64
"""Maximum number of development nodes per state directory. For more, choose another one with --state-dir."""


def claim_state_dir(directory: Path) -> Path:
    """Return the first directory that no other node uses: `directory`, then `directory/node-2`, and so on.

    The directory remains locked until this process ends. Raises StartError if all are in use.
    """
    from palaver.node.state_lock import StateDirectoryInUse, StateLock

    for number in range(1, MAX_DEV_NODES + 1):
        slot = directory if number == 1 else directory / f"node-{number}"
        lock = StateLock.of(slot)
        if not lock.is_held:
            with contextlib.suppress(StateDirectoryInUse):
                lock.acquire()
                return slot
    raise StartError(
        f"{directory}: {MAX_DEV_NODES} nodes already use this state directory; choose another one with --state-dir"
    )


def with_node_number(node: NodeSettings, slot: Path) -> NodeSettings:
    """Return the settings with this state directory, and with its number as a suffix of the node's name."""
    from msgspec.structs import replace

    number = slot.name.removeprefix("node-") if slot != Path(node.state_dir) else ""
    return replace(node, state_dir=str(slot), name=f"{node.name}-{number}" if number else node.name)


def node_information(settings: Settings, room: str, gateway: tuple[str, int], http: tuple[str, int]) -> dict[str, Any]:
    """Return the information about the node that --json prints."""
    import time
    from urllib.parse import quote

    from palaver.cli.node_process import gateway_url, local_address, side_port_url
    from palaver.http.pages import gateway_url_for
    from palaver.settings import DEV_KEY_ID
    from palaver.signaling.tokens import mint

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


def guest_code(administration: Administration, room: str) -> str:
    """Return the code of a permanent invitation for everybody. It stays the same after restarts until it is revoked."""
    from palaver.protocol.methods.invitation import CreateInvitation
    from palaver.signaling.administration import OPERATOR

    wish = CreateInvitation(ttl_s=None)
    for known in administration.invitations.of_room(room, OPERATOR.rank):
        found = known.role, known.until, known.uses, known.knock, known.name
        if known.by == OPERATOR.identity and found == (wish.role, None, wish.uses, wish.knock, wish.name):
            break
    else:
        known = administration.invite(room, wish, OPERATOR)
    assert known.code is not None, "the operator sees every code"
    return known.code


def whip_url(settings: Settings, gateway: tuple[str, int], code: str) -> str:
    """Return the URL at which encoders publish with an invitation."""
    from palaver.cli.node_process import local_address

    return f"{'https' if settings.gateway.tls_certificate else 'http'}://{local_address(gateway)}/whip/{code}"


def livekit_variables(settings: Settings, gateway: tuple[str, int]) -> dict[str, str]:
    """Return the environment variables with which applications made for LiveKit find the node."""
    from palaver.cli.node_process import local_address
    from palaver.settings import DEV_KEY_ID

    return {
        "LIVEKIT_URL": f"{'wss' if settings.gateway.tls_certificate else 'ws'}://{local_address(gateway)}",
        "LIVEKIT_API_KEY": DEV_KEY_ID,
        "LIVEKIT_API_SECRET": settings.auth.keys[DEV_KEY_ID],
    }


def add_short_links(welcome: dict[str, Any], links: ShortLinks) -> None:
    """Add a short link for each participant, which fits into a QR code and can be typed on a phone."""
    page = welcome["http"]
    for one in welcome["participants"]:
        one["short"] = page + links.add(one["link"].removeprefix(page))


def information_text(welcome: dict[str, Any], command: str = "palaver") -> str:
    """Return the information about the node as text. `command` is the name under which the user can call palaver."""
    from urllib.parse import urlsplit

    from palaver.settings.addresses import LOCAL_HOSTS

    lines = [
        f"gateway    {welcome['gateway']}",
        f"side port  {welcome['http']}  (/livez, /readyz, /metrics)",
        f"state      {welcome['stateDir']}",
        f"room       {welcome['room']}",
    ]
    guest = welcome["participants"][-1]
    if "gossip" in welcome:
        lan = " --lan" if "short" in guest else ""
        lines += [f"to join    {command} dev{lan} --join {welcome['gossip']}"]
    lines += ["", f"Open both links; they are good for {welcome['hours']:g} hours:"]
    lines += [f"{one['identity']} ({one['role']}): {one['link']}" for one in welcome["participants"]]
    if "guests" in welcome:
        lines += ["", f"Others can join as guests and choose their name: {welcome['guests']}"]
    if "whip" in welcome:
        lines += [f"OBS and FFmpeg publish here, and players watch with /whep instead of /whip: {welcome['whip']}"]
    if "livekit" in welcome:
        variables = " ".join(f"{name}={shlex.quote(value)}" for name, value in welcome["livekit"].items())
        lines += [f"Applications made for LiveKit need: {variables}"]
    lines += ["", f"To manage the node, open {welcome['console']} with the admin token {welcome['adminToken']}"]
    page = urlsplit(welcome["http"])
    if page.scheme == "http" and page.hostname not in LOCAL_HOSTS:
        lines += ["", f"Browsers block the camera on a page from {page.hostname} without HTTPS: add --lan"]
    if "short" in guest:
        lines += ["", DEVELOPMENT_WARNING]
    return "\n".join(lines)


def own_command() -> str:
    """Return how the user can run this command again: "palaver" if the shell finds it, or the path of this call."""
    run = sys.argv[0]
    return run if Path(run).name == "palaver" and shutil.which("palaver") is None else "palaver"


def _print_panel(welcome: dict[str, Any]) -> None:
    from rich.console import Console
    from rich.panel import Panel
    from rich.text import Text

    facts, _, links = information_text(welcome, own_command()).partition("\n\n")
    console = Console(highlight=False)
    console.print(Panel(Text(facts), title="palaver dev", title_align="left", expand=False))
    # Links are printed outside of the panel and without line breaks, so that they can be clicked and copied.
    console.print(Text(links), soft_wrap=True)
    if "short" in welcome["participants"][-1]:
        console.print("For phones on this network:")
        console.print(Text(qr_code(welcome["guests"]), style="#ffffff on #000000"), soft_wrap=True)
    console.print(Text("Ctrl-C stops the node.", style="dim"))


BORDER = 2
"""Width of the border, in modules. The standard requires 4, but phones recognize 2, which saves two lines."""


def qr_code(text: str) -> str:
    """Return a QR code of half-block characters. Prints the light modules, so it needs light text on a dark background."""
    import segno

    lines = io.StringIO()
    segno.make_qr(text, error="l").terminal(lines, border=BORDER, compact=True)
    return lines.getvalue()
