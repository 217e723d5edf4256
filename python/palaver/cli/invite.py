"""Command `palaver invite`: creates a link by which guests can join a room."""

import re
import time
from typing import Annotated, Any, Final
from urllib.parse import quote, urlsplit

import typer

from palaver.base.net.outgoing import is_loopback
from palaver.cli.columns import TableLayout
from palaver.cli.local_node import AdminToken, LocalNodeClient, Url, find_node
from palaver.cli.options import Json, StateDir, Verbose, option_seconds, protocol_name
from palaver.cli.output import print_error, print_json, print_text
from palaver.cli.token import RoleName
from palaver.cli.view import TableView, show

NEVER: Final = "never"
_LINK_OR_CODE: Final = re.compile(r"(?:.*#)?(\w{7})\w{11}(?:&.*)?")
"""Pattern of an invitation's link or code. The group is the invitation's id."""
INVITATION_COLUMNS: Final = TableLayout(
    ("id", "role", "for", "until", "guests", "link"),
    right=frozenset(),
    optional=("role", "until"),
    truncated=frozenset({"for"}),
)


def invite(
    room: Annotated[str, typer.Argument(help="Room for the guests. It need not be open yet.")],
    role: Annotated[RoleName, typer.Option(help="Role of the guests in the room.")] = "participant",
    ttl: Annotated[str, typer.Option(help="Lifetime of the invitation: 15m, 1h, 7d, or never.")] = "7d",
    uses: Annotated[int | None, typer.Option(help="Maximum number of guests. Default: unlimited.")] = None,
    knock: Annotated[bool, typer.Option("--knock", help="Let each guest wait until a moderator admits them.")] = False,
    name: Annotated[str, typer.Option(help="Label, and default name of the guests.")] = "",
    page: Annotated[
        str | None,
        typer.Option(envvar="PALAVER_PAGE", help="URL of the meeting page, such as https://call.example.org/."),
    ] = None,
    listing: Annotated[
        bool, typer.Option("--list", help="List the existing invitations instead of creating one.")
    ] = False,
    revoke: Annotated[
        str | None, typer.Option(metavar="ID", help="Revoke the invitation with this id, code or link.")
    ] = None,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Create a link by which guests can join a room.

    Guests enter their name and join as separate participants. The link works at every node of the cluster, also after restarts.

    \b
    Examples:
      palaver invite demo
      palaver invite demo --uses 1 --ttl 2h --name "Dr. Weiss"
      palaver invite demo --list
      palaver invite demo --revoke pi4wppv
    """
    room = protocol_name("ROOM", room)
    node = find_node(url, admin_token, state_dir)
    path = f"/v1/rooms/{quote(room, safe='')}/invitations"
    if revoke is not None:
        id = match[1].lower() if (match := _LINK_OR_CODE.fullmatch(revoke.strip())) else revoke
        result = node.delete(f"{path}/{quote(id, safe='')}")
        if json:
            print_json(result)
        elif result["changed"]:
            print_error("the invitation is revoked")
        else:
            print_error("the invitation had already expired or been revoked")
        return
    is_own_page = not page
    page = page or find_meeting_page(node)
    if listing:
        invitations = [_with_link(invitation, page) for invitation in node.get(path)["invitations"]]
        rows = [_row(invitation) for invitation in invitations]
        remark = "" if invitations else f"{room} has no invitation"
        show(TableView(invitations, INVITATION_COLUMNS, rows, remark=remark), json=json)
        return
    request = {"role": role, "ttlS": _parse_ttl(ttl), "uses": uses, "knock": knock, "name": name}
    created = _with_link(node.post(path, request), page)
    if json:
        print_json(created)
        return
    print_text(created.get("link") or created["code"])
    if page is None:
        print_error(
            "this node serves no meeting page: add the URL of your page with --page, or pass the code to a client "
            "in place of a token"
        )
    elif _lacks_tls(page):
        print_error(
            "browsers offer neither camera nor microphone to a page without https://: give the gateway a certificate, or "
            "terminate TLS in a proxy, and begin gateway.url with wss://"
        )
    elif is_own_page:
        _report_missing_certificate(node.get("/v1/node"))


def _report_missing_certificate(report: dict[str, Any]) -> None:
    """Say why a link does not work yet at a node that is waiting for its certificate from ACME."""
    if report["settings"].get("acme", {}).get("domain"):
        for issue in report.get("attention") or ():
            if issue["kind"] == "certificate" and not issue.get("mayWait"):
                print_error(f"the link does not work yet, because {issue['message']}")


def find_meeting_page(node: LocalNodeClient) -> str | None:
    """Return the URL of the meeting page, or None if the node does not serve one."""
    from palaver.settings.load import settings_of_node
    from palaver.settings.page_url import find_page_url

    report = node.get("/v1/node")
    settings = settings_of_node(report["settings"])
    return find_page_url(settings, report["gateway"], node.url) if settings.http.demo else None


def _lacks_tls(page: str) -> bool:
    """Return whether browsers treat a page as insecure (Secure Contexts § 3.1)."""
    url = urlsplit(page)
    return url.scheme == "http" and not is_loopback(url.hostname or "")


def _with_link(invitation: dict[str, Any], page: str | None) -> dict[str, Any]:
    return invitation if page is None else {**invitation, "link": f"{page.rstrip('/')}/#{invitation['code']}"}


def _row(invitation: dict[str, Any]) -> tuple[str, ...]:
    until, uses = invitation.get("until"), invitation.get("uses")
    return (
        invitation["id"],
        invitation["role"] + (", knocks" if invitation.get("knock") else ""),
        invitation.get("name") or "-",
        NEVER if until is None else time.strftime("%Y-%m-%d %H:%M", time.localtime(until)),
        "any number" if uses is None else f"{invitation.get('used', 0)} of {uses}",
        invitation.get("link") or invitation["code"],
    )


def _parse_ttl(text: str) -> int | None:
    if text == NEVER:
        return None
    ttl = int(option_seconds("--ttl", text))
    if ttl <= 0:
        raise typer.BadParameter("must be above 0, or never", param_hint="--ttl")
    return ttl
