"""Discovery of the node that a command queries, and a client for that node's admin API.

A running node stores its admin token and the URL of its side port (the HTTP port for admin API, health and metrics) in a private
file of its state directory. Commands of the same user on the same machine therefore need no options.
"""

import json
import logging
import os
import ssl
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from http.client import RemoteDisconnected
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final
from urllib.parse import quote, urlencode

import typer

from palaver.base.net.outgoing import create_trust
from palaver.base.storage.disk_access import DiskAccess, accesses_disk
from palaver.cli.options import find_state_dir, strip_option
from palaver.cli.output import print_error
from palaver.errors import PalaverError, SettingsError
from palaver.server import Admin, AdminError, AdminUnreachable, reach, side_port

if TYPE_CHECKING:
    from palaver.settings import Settings

log = logging.getLogger(__name__)

CONNECTION_FILE: Final = "running.json"
SERVICE_STATE_DIR: Final = Path("/var/lib/palaver")
"""State directory of the shipped systemd units."""
TIMEOUT_SECONDS: Final = 10.0
"""Default timeout for a request to the admin API, in seconds."""
WORKER_SECONDS: Final = 2.0
"""Time after which a command asks the next worker, in seconds."""
NO_CLUSTER: Final = "the node is not in a cluster: start it with --join or cluster.enabled"
OLDER_RELEASE: Final = (
    "the release of the node is too old for this command: update the node, or use the `palaver` of its release"
)
NO_SUCH_PATH: Final = "there is no such thing"
"""Start of the message with which the admin API answers an unknown path."""
UNKNOWN_FIELD: Final = "unknown field"
"""Text in the message with which the admin API rejects an unknown parameter."""
_NO_CHECK_TIME: Final = ssl.VerifyFlags(0x200000)
"""OpenSSL flag that ignores a certificate's validity period (X509_V_FLAG_NO_CHECK_TIME), for the node's pinned certificate."""

Url = Annotated[
    str | None,
    typer.Option(
        "--url",
        envvar="PALAVER_URL",
        callback=strip_option,
        help="URL of the node's side port. Default: from the state directory.",
    ),
]
AdminToken = Annotated[
    str | None,
    typer.Option(
        "--admin-token",
        envvar="PALAVER_ADMIN_TOKEN",
        callback=strip_option,
        help="Admin token of the node (http.admin_token).",
    ),
]


class NodeError(PalaverError):
    """A command cannot find or reach its node, or the node refuses the request."""


@contextmanager
def store_connection_info(
    directory: str,
    http: str,
    token: str,
    certificate: str = "",
    gateway: str = "",
    read_details: Callable[[], Mapping[str, Any]] = dict,
) -> Iterator[Callable[[str, str], None]]:
    """Publish a node's URLs and admin token for local commands in the file running.json, while the context is active.

    `token` is empty without an admin API. `gateway` is the URL for clients, and `certificate` the PEM certificate of `http`, or
    empty. `read_details` returns further entries of the file, such as the keys for local commands. The context provides a
    function that must be called with the new certificate and token after each reload. That function writes on a thread.
    Entering and leaving the context block.
    """
    from palaver.base.storage.disk_threads import DiskThreads
    from palaver.base.storage.documents import check_document, with_version
    from palaver.base.storage.private_file import write_private

    path = Path(directory) / CONNECTION_FILE

    def decode(content: bytes) -> object:
        check_document(path, content)
        return json.loads(content)

    def write_info(certificate: str, token: str) -> None:
        info = {"pid": os.getpid(), "http": http, "adminToken": token, "certificate": certificate, "gateway": gateway}
        write_private(path, json.dumps(with_version(info | {**read_details()})).encode(), decode=decode)

    def rewrite(certificate: str, token: str) -> None:
        try:
            write_info(certificate, token)
        except SettingsError as error:
            log.warning(
                "commands on this machine may not know the new certificate or admin token of the side port: %s", error
            )

    def remove() -> None:
        if _read_connection_info(path).get("pid") == os.getpid():
            path.unlink(missing_ok=True)

    latest: Future[None] = Future()

    def renew(certificate: str, token: str) -> None:
        nonlocal latest
        latest.cancel()  # a write that has begun goes on
        latest = thread.submit(rewrite, certificate, token)

    write_info(certificate, token)
    thread = DiskThreads(path)
    try:
        yield renew
    finally:
        thread.submit(remove).result()


def find_node(url: str | None, token: str | None, state_dir: Path | None) -> LocalNodeClient:
    """Return a client for the node given by --url and --admin-token, or else by the state directory. Raises NodeError."""
    if url is not None and token is not None:
        return LocalNodeClient(url, token)
    directory = find_node_directory(state_dir)
    if (node := find_admin_node(directory, url, token)) is not None:
        return node
    if url is not None:
        raise NodeError(f"{url} requires an admin token (--admin-token or PALAVER_ADMIN_TOKEN)")
    raise missing_node_error(
        directory, "start one (`palaver dev`, or `palaver serve` with http.admin_token), or add --url and --admin-token"
    )


def find_node_directory(option: Path | None) -> Path:
    """Return the state directory of the node that a command queries, given --state-dir.

    This is the directory of the systemd service if the user has chosen none, runs no node, and may read that directory.
    """
    directory = find_state_dir(option)
    if option or os.environ.get("PALAVER_STATE_DIR") or not os.access(SERVICE_STATE_DIR, os.R_OK | os.X_OK):
        return directory
    return directory if any(_running_connection_infos(directory)) else SERVICE_STATE_DIR


def missing_node_error(directory: Path, advice: str) -> NodeError:
    """Return the error for a state directory in which no node has published its URL. Includes `advice` if no node runs there."""
    from palaver.cli.system_processes import locker_of
    from palaver.node.state_lock import LOCK_FILE

    if (lock_holder := locker_of(directory / LOCK_FILE)) is not None:
        return NodeError(
            f"the node with the state directory {directory}, {lock_holder}, is still starting or has no admin API: set "
            "http.admin_token, and restart the node"
        )
    if directory == SERVICE_STATE_DIR:
        advice = f"`systemctl status 'palaver*'` shows the state of the service; otherwise {advice}"
    elif os.path.lexists(SERVICE_STATE_DIR) and not os.access(SERVICE_STATE_DIR, os.R_OK):
        advice = f"for the systemd service, run this command as root; otherwise {advice}"
    return NodeError(f"no node runs with the state directory {directory}: {advice}")


def find_admin_node(directory: Path, url: str | None = None, token: str | None = None) -> LocalNodeClient | None:
    """Return the first running node of a state directory that has an admin API, at `url` if that is given.

    A worker that does not answer is skipped if another one does.
    """
    with_api = (node for node in running_nodes(directory, token) if node.has_token)
    nodes = [node for node in with_api if url is None or side_port(url) == node.url]
    if len(nodes) < 2:
        return next(iter(nodes), None)
    for node in nodes:
        try:
            node.health("/livez", WORKER_SECONDS)
        except NodeError as error:
            print_error(f"palaver: skipping a worker: {error}")
        else:
            return node
    return nodes[0]


def find_connection_info(directory: Path) -> dict[str, Any]:
    """Return what the running node of a state directory has published (`store_connection_info`). Empty if no node runs."""
    return next(_running_connection_infos(directory), {})


def find_base_settings(config: Path | None, option: Path | None) -> Settings | None:
    """Return the domain and the state directory of the node that runs with a settings file, given --state-dir.

    The service of docs/one-server.md has both only on its command line. Return None if no node with a domain uses the file.
    """
    from palaver.settings import NodeSettings, Settings

    with suppress(NodeError, SettingsError, OSError):  # any user may check a file
        info = find_connection_info(directory := find_node_directory(option))
        if config and os.path.realpath(config) in info.get("files", ()):
            return Settings(node=NodeSettings(domain=info["domain"], state_dir=str(directory)))
    return None


def running_nodes(directory: Path, token: str | None = None) -> Iterator[LocalNodeClient]:
    """Yield a client for each running node or worker of a state directory. Raises NodeError if permissions are missing."""
    for info in _running_connection_infos(directory):
        yield LocalNodeClient(info["http"], token or info["adminToken"], info.get("certificate", ""))


def _running_connection_infos(directory: Path) -> Iterator[dict[str, Any]]:
    with DiskAccess(directory):
        workers = sorted(directory.glob(f"node-*/{CONNECTION_FILE}"))
    for path in (directory / CONNECTION_FILE, *workers):
        info = _read_connection_info(path)
        if info and _is_running(info["pid"]):
            yield info


class LocalNodeClient:
    """Blocking HTTP client for the admin API and the health checks of one node."""

    def __init__(self, url: str, token: str, certificate: str = "") -> None:
        """`certificate` is the PEM certificate to pin for `url`. Empty: verify with the system's certificate authorities."""
        self.url = side_port(url)
        self.timeout = TIMEOUT_SECONDS
        """Timeout of each request, in seconds."""
        self._token = token
        self._certificate = certificate

    @property
    def has_token(self) -> bool:
        return bool(self._token)

    def health(self, path: str, seconds: float | None = None) -> None:
        """Request /livez or /readyz. Raises NodeError with the node's answer or the reason of the failure."""
        try:
            reach(urllib.request.Request(self.url + path), seconds or self.timeout, self._tls_context()).close()
        except urllib.error.HTTPError as refused:
            with refused:
                raise NodeError(refused.read().decode(errors="replace").strip()) from None
        except OSError as error:
            raise NodeError(f"{self.url} does not answer: {_no_answer_reason(error)}") from None

    def get(self, path: str, **query: object) -> Any:
        return self._call("GET", path + (f"?{urlencode(query)}" if query else ""))

    def post(self, path: str, body: Mapping[str, Any] = {}) -> Any:
        return self._call("POST", path, body)

    def delete(self, path: str) -> Any:
        return self._call("DELETE", path)

    def pages(self, path: str, **query: object) -> Iterator[Any]:
        """Request a paginated list of the admin API, and yield its pages."""
        cursor = ""
        while True:
            page = self.get(path, limit=1000, cursor=cursor, **query)
            yield page
            if not (cursor := page.get("cursor")):
                return

    def members(self, with_rooms: bool = False) -> list[dict[str, Any]]:
        """Return all cluster members. `with_rooms` adds the number of rooms that each member owns (None without a response)."""
        members = [member for page in self.pages("/v1/cluster/members") for member in page["members"]]
        if not with_rooms:
            return members
        try:
            nodes = self.get("/v1/rooms", cluster="true", limit=1).get("nodes", [])
        except NodeError:  # the members are still worth showing without their numbers of rooms
            nodes = []
        rooms = {node["id"]: node["total"] for node in nodes}
        return [{**member, "rooms": rooms.get(member["nodeId"])} for member in members]

    def _call(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> Any:
        if not self.url.startswith(("http://", "https://")):
            raise NodeError(f"{self.url} is not an http:// or https:// URL")
        admin = Admin(self.url, self._token, self.timeout, self._tls_context())
        try:
            return admin.call(method, path.removeprefix("/v1/"), body)
        except AdminUnreachable as unreachable:
            raise NodeError(f"{self.url} does not answer: {_no_answer_reason(unreachable.cause)}") from None
        except AdminError as refused:
            raise NodeError(f"{self.url}: {self._refusal_reason(refused, path)}") from None
        except ValueError as error:
            raise NodeError(f"{self.url} does not answer: {_no_answer_reason(error)}") from None

    def _refusal_reason(self, refused: AdminError, path: str) -> str:
        """Return why the node refuses a request for `path`, with advice."""
        match refused.reason:
            case "http" if refused.status == 404:  # response of another server
                return (
                    "there is no admin API at this address: use the side port (http.port) of a node with "
                    "http.admin_token"
                )
            case "http":
                return f"HTTP {refused.status}"
            case "method_not_found":
                return OLDER_RELEASE
            case "not_found" if refused.message.startswith(NO_SUCH_PATH):
                is_in_cluster = not path.startswith("/v1/cluster") or self._has_cluster()
                return OLDER_RELEASE if is_in_cluster else NO_CLUSTER
            case "invalid_params" if UNKNOWN_FIELD in refused.message:
                return f"{OLDER_RELEASE} ({refused.message})"
        return refused.message

    def _has_cluster(self) -> bool:
        return bool(self.get("/v1/node")["settings"]["cluster"]["enabled"])

    def _tls_context(self) -> ssl.SSLContext | None:
        """Return a TLS context that pins the node's certificate, whatever its issuer, name or expiry. None without one."""
        return pinned_tls_context(self._certificate) if self._certificate else None


def pinned_tls_context(certificate: str) -> ssl.SSLContext:
    """Return a TLS context that accepts only this PEM certificate."""
    context = create_trust(cadata=certificate)
    context.verify_flags = ssl.VERIFY_X509_PARTIAL_CHAIN | _NO_CHECK_TIME
    context.check_hostname = False
    return context


def member_path(member: str, rest: str = "") -> str:
    """Return the path of a member in the admin API, given its id or name."""
    return f"/v1/cluster/members/{quote(member, safe='')}{rest}"


def _no_answer_reason(error: Exception) -> str:
    """Describe a connection error for the user, with advice for common TLS mistakes."""
    match reason := getattr(error, "reason", None) or error:
        case ssl.SSLCertVerificationError():
            return (
                f"its certificate is not trusted here ({reason.verify_message}); run the command on the node's "
                "machine, or add the issuer's certificate with SSL_CERT_FILE"
            )
        case ssl.SSLError(reason="WRONG_VERSION_NUMBER"):
            return "the server does not use TLS: begin the URL with http://"
        case RemoteDisconnected():
            return "the server closed the connection; if the server uses TLS, begin the URL with https://"
    return str(getattr(reason, "strerror", None) or reason)


@accesses_disk
def _read_connection_info(path: Path) -> dict[str, Any]:
    from palaver.base.storage.documents import check_document

    try:
        content = path.read_bytes()
        check_document(path, content)
        info = json.loads(content)
    except PermissionError as error:
        raise NodeError(f"{path}: {error.strerror}; run the command as the user of the node (sudo -u …)") from None
    except OSError, ValueError:
        return {}
    return info if isinstance(info, dict) and {"pid", "http", "adminToken"} <= info.keys() else {}


def _is_running(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        pass  # the process belongs to another user
    return True
