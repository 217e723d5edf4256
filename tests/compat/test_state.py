"""State directories that an earlier release wrote open whole: `state-N/` has one of each format, write_state.py made them.

`STORED_FILES` has a row for each kind of file, with what happens to one of a newer release and to a damaged one.
"""

import errno
import json
import os
import shutil
import socket
import sqlite3
import subprocess
import sys
from collections.abc import Awaitable, Callable
from contextlib import closing
from fnmatch import fnmatch
from pathlib import Path
from typing import Any, Literal, NamedTuple
from unittest.mock import Mock

import jwt
import msgspec
import pytest
from typer.testing import CliRunner

from compat import write_state
from harness.clients.operator import ADMIN_TOKEN
from harness.processes.cluster import ClusterNode, process_cluster
from harness.processes.node import running_node
from harness.processes.process import serving_process
from harness.processes.settings import node_settings
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until, wait_until
from palaver.cli.app import build_app
from palaver.cli.doctor import state_directory
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.local_node import running_nodes, store_connection_info
from palaver.client import connect
from palaver.cluster.links.nats.member import AuthorityNoticeReceiver
from palaver.cluster.membership.authority import Authority
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.errors import PalaverError, StartError
from palaver.gateway import ClientGateway
from palaver.gateway.certificates.manager import CertificateManager
from palaver.gateway.certificates.schedule import OrderHistory
from palaver.gateway.certificates.store import CertificateStore, PendingOrder, create_key, encode_key
from palaver.recording import part_folder
from palaver.recording.recording_folder import RecordingFolder, read_index, read_scenes
from palaver.recording.retention import sweep
from palaver.recording.upload import read_progress
from palaver.records.ledger import SqliteBanStorage
from palaver.settings import ClusterSettings, RecordingSettings
from palaver.settings.domain import SECRET_PATHS, read_or_create_secret
from palaver.settings.keys import dev_keys
from palaver.settings.tls import self_signed_certificate

HERE = Path(__file__).parent
FORMATS = sorted(HERE.glob("state-*"))
FORMATS_WITH_PREPARED_ROOMS = [each for each in FORMATS if each.name not in ("state-1", "state-2")]
FORMATS_WITH_VOTERS_LOG = [each for each in FORMATS if (each / "cluster").exists()]
FORMATS_WITH_ALL_FILES = [each for each in FORMATS if (each / "files").exists()]
GARBAGE = b"\xc1 is neither text, nor MessagePack, nor a database\n" * 20


@pytest.fixture(params=FORMATS, ids=lambda each: each.name)
def written(request: pytest.FixtureRequest, tmp_path: Path) -> Any:
    """What must be found; `tmp_path` gets the states, as closed to others as they were."""
    shutil.copytree(request.param, tmp_path, dirs_exist_ok=True)
    for each in tmp_path.rglob("*"):
        each.chmod(0o700 if each.is_dir() else 0o600)
    return json.loads((tmp_path / "expected.json").read_text("utf-8"))


def palaver(*arguments: str) -> str:
    """Run a command and return its output. The command runs in this process, because starting Python is slow."""
    result = CliRunner().invoke(build_app(), arguments, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


def try_bind(udp: socket.socket, address: tuple[str, int]) -> bool:
    """Bind a socket, and return whether the port was free. A state fixes the port, which another test may hold for a while."""
    try:
        udp.bind(address)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    return True


def test_a_node_comes_back_as_who_it_was(written: Any, tmp_path: Path) -> None:
    expected = written["node"]
    (tmp_path / "a").mkdir()
    (tmp_path / "node").rename(tmp_path / "a" / "state")
    host, _, port = expected["other"].rpartition(":")
    with process_cluster(tmp_path) as cluster, socket.socket(type=socket.SOCK_DGRAM) as other:
        poll_until(lambda: try_bind(other, (host, int(port))))
        other.settimeout(TIMEOUT_SECONDS)
        node = cluster.start("a", forms=False)
        assert other.recv(2048), "it looks for the member that it knew, however long ago"
        members = {one["name"]: one for one in node.members()}
        assert members["a"]["nodeId"] == node.node_id == expected["members"]["a"]
        assert members["a"]["incarnation"] > expected["incarnation"]
        assert node.get("/v1/bans")["bans"] == expected["bans"]
        kept = node.get("/v1/events?after=0")["events"]
        assert kept[: len(expected["events"])] == expected["events"]


def test_what_commands_keep_is_read(written: Any, tmp_path: Path) -> None:
    state, expected = tmp_path / "node", written["node"]
    assert json.loads(palaver("cluster", "keys", "list", "--state-dir", str(state), "--json")) == expected["authority"]
    again = palaver("token", "--state-dir", str(state), "--room", "demo", "--identity", "bob").strip()
    secret = (state / "devkey").read_text().strip()
    for token in (again, expected["token"]["token"]):
        jwt.decode(token, secret, ["HS256"], options={"verify_exp": False})


def test_revocations_are_read(written: Any, tmp_path: Path) -> None:
    ledger = SqliteBanStorage(tmp_path / "node" / "rulings.sqlite")
    try:
        found = sorted((ruling.kind, ruling.identity) for ruling in ledger.load())
    finally:
        ledger.close()
    assert found == [("ban", "mallory"), ("ban", "möwe 🐦"), ("revoke", "carol")]


@pytest.mark.parametrize("written", FORMATS_WITH_PREPARED_ROOMS, ids=lambda each: each.name, indirect=True)
async def test_prepared_rooms_and_invitations_are_read(written: Any, tmp_path: Path) -> None:
    expected = written["node"]
    async with running_node(node={"state_dir": str(tmp_path / "node")}, http={"admin_token": ADMIN_TOKEN}) as node:
        assert (await node.ask("/v1/rooms/lesson")).json["prepared"] == expected["prepared"]
        assert (await node.ask("/v1/rooms/lesson/invitations")).json["invitations"] == expected["invitations"]


@pytest.mark.slow  # waits for an election, and for the leases of the stored run to end
@pytest.mark.parametrize("written", FORMATS_WITH_VOTERS_LOG, ids=lambda each: each.name, indirect=True)
async def test_two_of_three_voters_continue_their_log_and_grant_leases(written: Any, tmp_path: Path) -> None:
    expected = written["cluster"]
    for name in expected["members"]:
        (tmp_path / name).mkdir()
        (tmp_path / "cluster" / name).rename(tmp_path / name / "state")
    with process_cluster(tmp_path, "", "--set", "cluster.expected_machines=3") as cluster:
        # Without their logs, two machines would wait for a third one to found the cluster.
        assert cluster.start("a", forms=False).view()["missingVoters"] == ["b", "c"]
        node = cluster.start("c")
        async with connect(node.running.url, node.running.token("alice")) as client:
            await client.join("demo")
            assert (await client.call("claim", name="wheel"))["number"] > expected["lease"]
        assert cluster.start("b").view()["voters"] == ["a", "b", "c"]
        assert {node.name: node.node_id for node in cluster.alive} == expected["members"]
        assert [node.get("/v1/bans")["bans"] for node in cluster.alive] == [expected["bans"]] * 3
        assert unlisted_files(tmp_path / "a" / "state") == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "written", [FORMATS[0], *for_soak(*FORMATS[1:-1]), FORMATS[-1]], ids=lambda each: each.name, indirect=True
)
def test_workers_come_back_as_who_they_were(written: Any, tmp_path: Path) -> None:
    expected = written["workers"]
    (tmp_path / "workers").rename(tmp_path / "state")
    settings = f"[http]\nadmin_token = '{ADMIN_TOKEN}'\n[cluster]\nenabled = true\nport = 0\n"
    with serving_process(tmp_path, settings, "--workers", "2") as running:
        workers = [ClusterNode(str(one["worker"]), running, one) for one in running.where["workers"]]
        assert [each.node_id for each in workers] == expected["members"]
        assert [each.get("/v1/bans")["bans"] for each in workers] == [expected["bans"]] * 2
        assert unlisted_files(tmp_path / "state") == []


# --- readers: each does with a state directory what the product does with some of its files ---


def invitation_of(state: Path) -> str:
    return json.loads((state.parent / "expected.json").read_text("utf-8"))["files"]["invitation"]


async def run_node(state: Path) -> None:
    async with running_node(
        state_dir=str(state),
        http={"admin_token": ADMIN_TOKEN},
        cluster={"enabled": True, "host": "127.0.0.1", "invitation": invitation_of(state)},
        turn={"enabled": True, "port": 0},
    ):
        addresses = state / "cluster/addresses"
        await wait_until(lambda: addresses.exists() and addresses.read_bytes().startswith(b"127.0.0.1:"))


async def publish_connection_info(state: Path) -> None:
    with store_connection_info(str(state), "http://127.0.0.1:0", ADMIN_TOKEN):
        pass


async def read_secrets(state: Path) -> None:
    dev_keys(state)
    for name in SECRET_PATHS.values():
        read_or_create_secret(state / "secrets" / name)


async def invite_node(state: Path) -> None:
    Authority.open(state / "authority").invite(name="b", ttl_seconds=60)


async def read_nats_bans(state: Path) -> None:
    keeper = NodeCredentialManager(ClusterSettings(invitation=invitation_of(state)), state / "cluster")
    assert [*AuthorityNoticeReceiver(keeper, state / "cluster").bans] == [write_state.BANNED_NODE]


async def prepare_lan_certificate(state: Path) -> None:
    self_signed_certificate(state, [write_state.ACME.domain])


async def renew_certificate(state: Path) -> None:
    """Read and write the files as the start of a node and an order do, without a certificate authority."""
    CertificateManager(node_settings(state_dir=str(state), acme=msgspec.structs.asdict(write_state.ACME)), None, Mock())
    store = CertificateStore(state, write_state.ACME)
    store.load_or_create_account_key()
    store.write_history(OrderHistory())
    store.write_order(store.read_order() or PendingOrder("", encode_key(create_key())))
    store.write_certificate(store.encode_certificate((state / "lan.pem").read_bytes()))


async def list_recordings(state: Path) -> None:
    """Load the recordings as a node does at its start, and delete all that the node knows."""
    part_folder.read_statuses(state / "recordings", 1)
    sweep(RecordingSettings(folder=str(state / "recordings"), retention_seconds=0), float("inf"), 0)


async def continue_recording(state: Path) -> None:
    RecordingFolder(state / "recordings" / write_state.RECORDING, "demo", now=0.0).close()


async def prepare_upload(state: Path) -> None:
    folder = state / "recordings" / write_state.RECORDING
    part_folder.read_store(folder)
    read_progress(folder)
    part_folder.discard_unstored_mix(folder)


# --- changes that make a file look like one of a newer release ---


def raise_user_version(file: Path) -> None:
    with closing(sqlite3.connect(file)) as database:
        database.execute("PRAGMA user_version = 99")


def raise_version_field(file: Path) -> None:
    """Leave only the version, because a newer format may have none of today's fields."""
    file.write_bytes((msgspec.json if file.suffix == ".json" else msgspec.msgpack).encode({"formatVersion": 99}))


def raise_version_byte(file: Path) -> None:
    file.write_bytes(file.read_bytes()[:7] + bytes([99]) + bytes(64))


class StoredFile(NamedTuple):
    pattern: str
    """Path below the state directory, or below that of a worker."""
    read: Callable[[Path], Awaitable[None]] | None = None
    """None for a file that has no content to decode, or whose standard format other tests cover."""
    damaged: Literal["refused", "set aside", "skipped"] | None = None
    make_newer: Callable[[Path], None] | None = None
    """None if the format has no room for a version, so that a new format needs a new name."""


STORED_FILES = [
    StoredFile("rulings.sqlite", run_node, "refused", raise_user_version),
    StoredFile("events.sqlite", run_node, "refused", raise_user_version),
    StoredFile("turn.state", run_node, "set aside", raise_version_field),
    StoredFile("running.json", publish_connection_info, "set aside", raise_version_field),
    StoredFile("devkey", read_secrets, "refused"),
    StoredFile("secrets/*", read_secrets, "refused"),
    StoredFile("lan.pem", prepare_lan_certificate, "set aside"),
    StoredFile("requires-app"),
    StoredFile("twin-seen"),
    StoredFile("cluster/identity", run_node, "refused"),
    StoredFile("cluster/credentials", run_node, "set aside", raise_version_field),
    StoredFile("cluster/addresses", run_node, "set aside"),
    StoredFile("cluster/nats-bans", read_nats_bans, "refused"),
    StoredFile("cluster/consensus.sqlite", run_node, "set aside", raise_user_version),
    StoredFile("cluster/view/incarnation", run_node, "refused"),
    StoredFile("cluster/view/membership.log", run_node, "set aside", raise_version_byte),
    StoredFile("cluster/view/state", run_node, "set aside", raise_version_byte),
    StoredFile("cluster/view/state.previous", run_node, "set aside", raise_version_byte),
    StoredFile("authority/authority.json", invite_node, "refused", raise_version_field),
    StoredFile("authority/*.key", invite_node, "refused"),
    StoredFile("acme/account.pem", renew_certificate, "set aside"),
    StoredFile("acme/certificate.pem", renew_certificate, "set aside"),
    StoredFile("acme/challenge.pem"),
    StoredFile("acme/order.json", renew_certificate, "set aside", raise_version_field),
    StoredFile("acme/orders.json", renew_certificate, "set aside", raise_version_field),
    StoredFile("recordings/*/mix.json", list_recordings, "skipped", raise_version_field),
    StoredFile("recordings/*/recording.json", continue_recording, "refused", raise_version_field),
    StoredFile("recordings/*/.store.json", prepare_upload, "refused"),
    StoredFile("recordings/*/.upload.json", prepare_upload, "set aside"),
    StoredFile("recordings/*/.mixed", prepare_upload, "set aside"),
    StoredFile("recordings/*/scenes.jsonl"),
    StoredFile("recordings/*/.part"),
    StoredFile("recordings/*/.unreleased"),
    StoredFile("recordings/*/*.webm"),
]
TRANSIENT_FILES = ("*lock", "*.sqlite-wal", "*.sqlite-shm", "*.sqlite-journal", "*.new", ".*.[0-9]*", "*/.*.[0-9]*")
"""Patterns of locks, of the companions of databases, and of files that are being written under a temporary name."""
FILES_OF_0_6 = ("voters", "machine-id")
FILES_ON_LOOPBACK = ("cluster/user-only",)
"""Empty files of a node without credentials. The nodes of the fixtures have invitations."""


def unlisted_files(state: Path) -> list[str]:
    """Return the files of a state directory that `STORED_FILES` lacks."""
    patterns = (*(row.pattern for row in STORED_FILES), *TRANSIENT_FILES, *FILES_OF_0_6, *FILES_ON_LOOPBACK)
    names = (str(file.relative_to(state)) for file in state.rglob("*") if file.is_file())
    return [
        name for name in names if not any(fnmatch(name, path) or fnmatch(name, f"node-*/{path}") for path in patterns)
    ]


def for_rows(rows: list[StoredFile]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("row", rows, ids=lambda row: row.pattern)


with_all_files = pytest.mark.parametrize("written", FORMATS_WITH_ALL_FILES, ids=lambda each: each.name, indirect=True)
with_latest_files = pytest.mark.parametrize("written", FORMATS_WITH_ALL_FILES[-1:], ids=["latest"], indirect=True)


@pytest.fixture
def state(written: Any, tmp_path: Path) -> Path:
    """State directory with all kinds of files. The node has no earlier address, at which it would look for a twin."""
    (tmp_path / "files/cluster/addresses").write_bytes(b"")
    return tmp_path / "files"


def file_of(row: StoredFile, state: Path) -> Path:
    return min(state.glob(row.pattern))


async def refusal_of(row: StoredFile, state: Path, caplog: pytest.LogCaptureFixture) -> str:
    """Run the reader of a file that it cannot use, and return what the operator is told."""
    assert row.read is not None
    if row.damaged == "skipped":
        await row.read(state)
        return caplog.text
    with pytest.raises((PalaverError, OSError)) as refusal:
        await row.read(state)
    return str(refusal.value)


@with_all_files
async def test_every_kind_of_file_has_a_fixture_that_opens(
    written: Any, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    state = tmp_path / "files"
    assert [row.pattern for row in STORED_FILES if not any(state.glob(row.pattern))] == []
    recording = state / "recordings" / write_state.RECORDING
    assert [mix.id for mix in part_folder.read_statuses(recording.parent, 1)] == [recording.name]
    assert [entry.identity for entry in read_index(recording).files] == ["ada"]
    assert [stream.identity for scene in read_scenes(recording) for stream in scene.streams] == ["ada"]
    assert [progress.is_complete for progress in read_progress(recording).values()] == [True]

    host, _, port = (state / "cluster/addresses").read_text().strip().rpartition(":")
    with socket.socket() as earlier_address:  # refuses the node's search for a twin
        poll_until(lambda: try_bind(earlier_address, (host, int(port))))
        readers = {row.read: None for row in STORED_FILES if row.read not in (None, list_recordings)}
        for read in readers:
            await read(state)
    assert [*state.rglob("*.corrupt-*")] == []
    assert "damaged" not in caplog.text


@with_latest_files
@for_rows([row for row in STORED_FILES if row.make_newer])
async def test_file_of_a_newer_release_is_refused_and_unchanged(
    row: StoredFile, state: Path, caplog: pytest.LogCaptureFixture
) -> None:
    row.make_newer(file := file_of(row, state))
    content = file.read_bytes()
    refusal = await refusal_of(row, state, caplog)
    assert str(file) in refusal
    assert "written by a newer release of palaver (format 99," in refusal
    assert file.read_bytes() == content


@with_latest_files
@for_rows([row for row in STORED_FILES if row.damaged])
async def test_damaged_file_is_kept_and_reported(
    row: StoredFile, state: Path, caplog: pytest.LogCaptureFixture
) -> None:
    file = file_of(row, state)
    file.write_bytes(GARBAGE)
    file.with_name(f"{file.name}-wal").unlink(missing_ok=True)  # SQLite would read the pages from there
    if row.damaged == "set aside":
        earlier = file.with_name(f"{file.name}.corrupt-1")
        earlier.write_bytes(b"earlier damage")
        await row.read(state)
        assert file.with_name(f"{file.name}.corrupt-2").read_bytes() == GARBAGE
        assert earlier.read_bytes() == b"earlier damage"
        assert any(str(file) in line and f"kept as {file.name}.corrupt-2" in line for line in caplog.messages)
    else:
        refusal = await refusal_of(row, state, caplog)
        assert str(file.parent) in refusal
        assert file.name in refusal
        assert file.read_bytes() == GARBAGE


@with_latest_files
@for_rows([row for row in STORED_FILES if row.pattern.endswith(".sqlite")])
@pytest.mark.parametrize("content", [b"", b"S"], ids=["empty", "one byte"])
async def test_empty_database_counts_as_damaged(
    row: StoredFile, content: bytes, state: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (file := file_of(row, state)).write_bytes(content)
    if row.damaged == "set aside":
        await row.read(state)
        assert file.with_name(f"{file.name}.corrupt-1").read_bytes() == content
    else:
        assert f"{file} are damaged" in await refusal_of(row, state, caplog)
        assert file.read_bytes() == content


@with_latest_files
async def test_error_for_a_damaged_incarnation_names_the_file_to_remove(state: Path) -> None:
    (file := state / "cluster/view/incarnation").write_bytes(b"")
    with pytest.raises(StartError, match=f"{file}: .*remove it"):
        await run_node(state)


@with_latest_files
@for_rows([row for row in STORED_FILES if row.make_newer and row.read is run_node])
async def test_newer_file_is_refused_before_a_port_is_bound(
    row: StoredFile, state: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    row.make_newer(file_of(row, state))
    monkeypatch.setattr(ClientGateway, "start", Mock(side_effect=AssertionError("a port was bound")))
    with pytest.raises(StartError, match="newer release"):
        await run_node(state)


@pytest.mark.parametrize(("workers", "folder"), [(1, "."), (2, "node-2")])
def test_serve_refuses_newer_connection_info_before_it_serves(workers: int, folder: str, tmp_path: Path) -> None:
    (tmp_path / folder).mkdir(exist_ok=True)
    raise_version_field(tmp_path / folder / "running.json")
    flags = ("--state-dir", str(tmp_path), "--port", "0", "--http-port", "0", "--workers", str(workers))
    result = subprocess.run(
        [sys.executable, "-m", "palaver", "serve", *flags, "--set", "media.embedded=false"],
        env={**os.environ, "PALAVER_AUTH__KEYS__prod": ADMIN_TOKEN},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert result.returncode == 1 and "running.json was written by a newer release" in result.stderr
    assert "serving" not in result.stdout + result.stderr
    assert not (tmp_path / "rulings.sqlite").exists()


async def errors_of_doctor(state: Path) -> list[str]:
    settings = node_settings(
        http={"admin_token": ADMIN_TOKEN},
        cluster={"enabled": True, "host": "127.0.0.1"},
        turn={"enabled": True, "port": 0},
        acme=msgspec.structs.asdict(write_state.ACME),
    )
    findings = await state_directory.check(CheckTarget(settings, state))
    return [finding.message for finding in findings if finding.is_wrong]


def contents_of(state: Path) -> dict[Path, bytes]:
    """Return all files but SQLite's shared memory, in which every reader registers."""
    return {file: file.read_bytes() for file in state.rglob("*") if file.is_file() and not file.name.endswith("-shm")}


@with_latest_files
@for_rows([row for row in STORED_FILES if row.make_newer and not row.pattern.startswith(("authority", "recordings"))])
async def test_doctor_reports_a_newer_file_and_changes_nothing(row: StoredFile, state: Path) -> None:
    row.make_newer(file := file_of(row, state))
    before = contents_of(state)
    (error,) = await errors_of_doctor(state)
    assert str(file) in error and "newer release" in error
    assert contents_of(state) == before


@with_latest_files
@pytest.mark.parametrize("name", ["rulings.sqlite", "events.sqlite", "cluster/view/incarnation"])
@pytest.mark.parametrize("share", [0, 0.5])
async def test_doctor_reports_a_truncated_file(name: str, share: float, state: Path) -> None:
    await run_node(state)  # merges the write-ahead logs into the databases
    os.truncate(file := state / name, int(file.stat().st_size * share))
    (error,) = await errors_of_doctor(state)
    assert str(file) in error and "damaged" in error


async def test_doctor_reads_a_database_that_is_in_use(tmp_path: Path) -> None:
    with closing(SqliteBanStorage(tmp_path / "rulings.sqlite")) as ledger:
        assert await errors_of_doctor(tmp_path) == []
        ledger.database.execute("PRAGMA user_version = 99")
        (error,) = await errors_of_doctor(tmp_path)
    assert "newer release" in error


@with_latest_files
async def test_flipped_version_byte_of_a_file_with_a_checksum_counts_as_damage(state: Path) -> None:
    for name in ("state", "membership.log"):
        content = (file := state / "cluster/view" / name).read_bytes()
        file.write_bytes(content[:7] + bytes([3]) + content[8:])
    await run_node(state)
    assert sorted(file.name for file in state.rglob("*.corrupt-1")) == ["membership.log.corrupt-1", "state.corrupt-1"]


@with_latest_files
@pytest.mark.parametrize("name", ["mix.json", "recording.json"])
async def test_recording_of_a_newer_release_is_neither_changed_nor_deleted(state: Path, name: str) -> None:
    folder = state / "recordings" / write_state.RECORDING
    mix, file = part_folder.read_status(folder), folder / name
    file.write_text(json.dumps(json.loads(file.read_text()) | {"formatVersion": 2}))
    contents = {file: file.read_bytes() for file in folder.iterdir()}
    await list_recordings(state)
    with pytest.raises(OSError, match="newer release"):
        part_folder.write_status(folder, mix)
    assert {file: file.read_bytes() for file in folder.iterdir()} == contents


@with_latest_files
def test_running_recorder_and_node_set_aside_the_damaged_files_that_they_replace(state: Path) -> None:
    folder = state / "recordings" / write_state.RECORDING
    mix, store = part_folder.read_status(folder), part_folder.read_store(folder)
    names = ("recording.json", "mix.json", ".store.json")
    with closing(RecordingFolder(folder, "demo", now=0.0)) as recorder:
        for name in names:
            (folder / name).write_bytes(GARBAGE)
        recorder.save(1.0)
    part_folder.write_status(folder, mix)
    part_folder.write_store(folder, store)
    assert [(folder / f"{name}.corrupt-1").read_bytes() for name in names] == [GARBAGE] * 3
    assert (part_folder.read_status(folder), part_folder.read_store(folder)) == (mix, store)


@with_latest_files
def test_commands_refuse_the_connection_info_of_a_newer_node(state: Path) -> None:
    raise_version_field(state / "running.json")
    with pytest.raises(StartError, match="newer release"):
        list(running_nodes(state))


@pytest.mark.slow
def test_this_release_writes_only_listed_files_and_stores_their_versions(tmp_path: Path) -> None:
    write_state.files(state := tmp_path / "files")
    assert unlisted_files(state) == []
    for row in STORED_FILES:
        file = file_of(row, state)
        if row.make_newer is raise_user_version:
            with closing(sqlite3.connect(file)) as database:
                assert database.execute("PRAGMA user_version").fetchone()[0] >= 1, file
        elif row.make_newer is raise_version_field and file.parent.name != "acme":  # 0.7 allows no field in those
            assert b"formatVersion" in file.read_bytes(), file


def test_manual_lists_every_stored_file() -> None:
    manual = (HERE.parents[1] / "docs/operations.md").read_text("utf-8")
    table = "".join(line for line in manual.splitlines() if line.startswith("| `"))
    names = [row.pattern.removesuffix("*").removeprefix("recordings/*/") for row in STORED_FILES]
    assert [name for name in names if f"`{name}`" not in table] == []
