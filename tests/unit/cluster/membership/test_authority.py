"""The cluster authority: invitations, key rotation, revocation, bans and signed notices."""

import socket
import stat
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from msgspec.structs import replace

from palaver.cluster import Authority, read_invitation
from palaver.cluster.membership import authority as module
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.cluster.membership.identity import (
    Credentials,
    IdentityStore,
    check_invitation,
    node_name,
    workers_share_invitation,
)
from palaver.cluster.membership.invitation import derive_worker_keys, is_signed
from palaver.cluster.membership.notice import AuthorityKeysUpdate, NoticeError, sign_notice
from palaver.core import KeyManager, PairwiseLinks, node_id_of
from palaver.errors import SettingsError
from palaver.settings.groups import ClusterSettings, GatewaySettings, NodeSettings, Settings

YEAR = 31_536_000


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority.create(tmp_path / "authority", "test")


def invited(authority: Authority, directory: Path) -> NodeCredentialManager:
    token = authority.invite(name="a", ttl_seconds=YEAR, seeds=["192.0.2.1:7882"]).token()
    return NodeCredentialManager(ClusterSettings(invitation=token), directory)


def test_cluster_authority_files_are_private_and_never_overwritten(authority: Authority) -> None:
    for path in authority.directory.iterdir():
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert stat.S_IMODE(authority.directory.stat().st_mode) == 0o700
    with pytest.raises(SettingsError, match="there is an authority already"):
        Authority.create(authority.directory, "test")
    assert Authority.open(authority.directory).ledger == authority.ledger


def test_cluster_authority_key_readable_by_others_is_refused(authority: Authority) -> None:
    next(authority.directory.glob("*.key")).chmod(0o644)
    with pytest.raises(SettingsError, match="other users can read it"):
        authority.invite(name="a", ttl_seconds=YEAR)


def test_corrupted_key_in_any_cluster_authority_file_is_detected(authority: Authority) -> None:
    """Else nodes would be told a key that lets nobody in, or have tickets that nobody believes."""
    authority.invite(name="a", ttl_seconds=YEAR)
    key, node = authority.ledger.keys[0], authority.ledger.nodes[0]
    ledger, secret = authority.directory / module.LEDGER_FILE, authority.directory / f"{key.id}.key"
    kept = secret.read_text().strip()
    for file, text in [
        *((ledger, text) for text in (key.id, key.public_key, node.node_id, node.public_key)),
        (secret, kept),
    ]:
        good = file.read_text()
        for digit in "x", "0" if text[0] != "0" else "1":
            file.write_text(good.replace(text, digit + text[1:], 1))
            with pytest.raises(SettingsError, match=str(file)):
                Authority.open(authority.directory).notices()
        file.write_text(good)
    assert Authority.open(authority.directory).notices()


def test_invited_cluster_node_keeps_its_identity_across_restarts(authority: Authority, tmp_path: Path) -> None:
    keeper = invited(authority, tmp_path / "a")
    assert keeper.cluster == "test"
    assert keeper.seeds == ("192.0.2.1:7882",)
    assert keeper.admission()["authorities"] == list(authority.trusted)
    again = NodeCredentialManager(ClusterSettings(admission="authorities"), tmp_path / "a")
    assert again.keys.node_id == keeper.keys.node_id
    assert again.admission() == keeper.admission()
    assert authority.ledger.nodes[0].node_id == keeper.keys.node_id


def test_node_restarts_with_the_same_identity_after_its_invitation_file_is_deleted(
    authority: Authority, tmp_path: Path
) -> None:
    token, state = tmp_path / "a.token", tmp_path / "a"
    settings = ClusterSettings(invitation=f"file:{token}")
    with pytest.raises(
        SettingsError, match=f"cannot be read: No such file.*{state} has no credentials from an earlier start"
    ):
        NodeCredentialManager(settings, state)
    token.write_text(authority.invite(name="a", ttl_seconds=YEAR).token())
    first = NodeCredentialManager(settings, state)
    for leave_it in (lambda: token.write_text("\n"), token.unlink):
        leave_it()
        again = NodeCredentialManager(settings, state)
        assert (again.keys.node_id, again.admission()) == (first.keys.node_id, first.admission())


def test_expired_cluster_invitation_is_ignored_by_a_node_with_a_renewed_admission_ticket(
    authority: Authority, tmp_path: Path
) -> None:
    first = authority.invite(name="a", ttl_seconds=YEAR)
    keeper = NodeCredentialManager(ClusterSettings(invitation=first.token()), tmp_path)
    key = keeper.keys.public_key
    old = replace(authority.invite(name="a", ttl_seconds=-1, public_key=key), serial=first.serial + 1)
    again = NodeCredentialManager(ClusterSettings(invitation=old.token()), tmp_path)
    assert again.admission() == keeper.admission()


@pytest.mark.parametrize(("name", "listed"), [("", "a"), ("b", "b")])
def test_renewal_keeps_the_listed_name_unless_it_has_another(authority: Authority, name: str, listed: str) -> None:
    first = authority.invite(name="a", ttl_seconds=YEAR, workers=2)
    authority.invite(name=name, ttl_seconds=YEAR, public_key=first.public_key)
    assert [node.name for node in authority.ledger.nodes] == [listed, listed]


def test_cluster_invitation_is_bound_to_one_node_identity(authority: Authority, tmp_path: Path) -> None:
    token = authority.invite(name="a", ttl_seconds=YEAR).token()
    settings = ClusterSettings(invitation=token)
    first, second = (NodeCredentialManager(settings, tmp_path / name) for name in ("a", "b"))
    assert first.keys.node_id == second.keys.node_id
    other = authority.invite(name="c", ttl_seconds=YEAR).token()
    with pytest.raises(SettingsError, match="the invitation is for another node"):
        NodeCredentialManager(ClusterSettings(invitation=other), tmp_path / "a")


def test_cluster_invitation_for_a_given_public_key_has_no_secret_and_fits_only_that_node(
    authority: Authority, tmp_path: Path
) -> None:
    keys = NodeCredentialManager(ClusterSettings(), tmp_path / "a").keys
    invitation = authority.invite(name="a", ttl_seconds=YEAR, public_key=keys.public_key)
    assert invitation.private_key == b""
    keeper = NodeCredentialManager(ClusterSettings(invitation=invitation.token()), tmp_path / "a")
    assert keeper.keys.node_id == keys.node_id
    with pytest.raises(SettingsError, match="is for another node"):
        NodeCredentialManager(ClusterSettings(invitation=invitation.token()), tmp_path / "b")


def test_file_name_given_as_a_cluster_invitation_gets_a_hint_about_the_file_prefix(tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match="for a token in a file, write file:PATH"):
        read_invitation("a.token")


def test_typo_in_a_cluster_invitation_token_is_detected(authority: Authority) -> None:
    """Else the node would start, and nobody would let it in."""
    invitation = authority.invite(name="a", ttl_seconds=YEAR)
    token = invitation.token()
    for place, letter in enumerate(token):
        try:
            read = read_invitation(f"{token[:place]}{'B' if letter == 'A' else 'A'}{token[place + 1 :]}")
        except SettingsError:
            continue
        assert read.name.isprintable()  # like the serial number, the name is not signed
        assert replace(read, serial=invitation.serial, name="a") == invitation, place


def test_damaged_cluster_authority_key_in_the_credentials_names_the_file(authority: Authority, tmp_path: Path) -> None:
    keeper, file = invited(authority, tmp_path), tmp_path / "credentials"
    (known,) = keeper.authorities
    file.write_bytes(file.read_bytes().replace(known, bytes(32)))
    with pytest.raises(SettingsError, match=f"{file}: is damaged"):
        NodeCredentialManager(ClusterSettings(admission="authorities"), tmp_path)


def test_expired_cluster_invitation_is_refused(authority: Authority, tmp_path: Path) -> None:
    token = authority.invite(name="a", ttl_seconds=-1).token()
    with pytest.raises(SettingsError, match="has expired"):
        NodeCredentialManager(ClusterSettings(invitation=token), tmp_path / "a")


@pytest.mark.parametrize("cut", [0, 20, 100])
def test_damaged_cluster_invitation_token_is_refused_without_being_echoed(authority: Authority, cut: int) -> None:
    token = authority.invite(name="a", ttl_seconds=YEAR).token()[:cut]
    with pytest.raises(SettingsError) as caught:
        read_invitation(token)
    assert len(token) < 20 or token[-10:] not in str(caught.value)


def test_authority_key_rotation_is_applied_by_a_running_node_and_survives_its_restart(
    authority: Authority, tmp_path: Path
) -> None:
    keeper = invited(authority, tmp_path / "a")
    before, old_ticket = authority.trusted[0], keeper.admission()["ticket"]
    changed = [keeper.take(notice) for notice in authority.rotate()]
    assert changed == ["authorities, set 2", "", "ticket"]
    assert keeper.authorities == authority.trusted
    assert keeper.authorities[1] == before
    assert keeper.admission()["ticket"] != old_ticket
    again = NodeCredentialManager(ClusterSettings(admission="authorities"), tmp_path / "a")
    assert again.admission() == keeper.admission()


def test_cluster_authority_notice_signed_with_a_revoked_key_is_refused(authority: Authority, tmp_path: Path) -> None:
    keeper = invited(authority, tmp_path / "a")
    old = authority.ledger.keys[0]
    stolen = KeyManager(bytes.fromhex((authority.directory / f"{old.id}.key").read_text().strip()))
    for notice in authority.rotate():
        keeper.take(notice)
    for notice in authority.revoke_key(old.id):
        keeper.take(notice)
    assert keeper.authorities == (bytes.fromhex(authority.ledger.keys[0].public_key),)
    forged = sign_notice(AuthorityKeysUpdate(99, (stolen.public_key,)), stolen, "test")
    with pytest.raises(NoticeError, match="not signed by a known authority"):
        keeper.take(forged)
    with pytest.raises(SettingsError, match="is the active signing key"):
        authority.revoke_key(authority.ledger.keys[0].id)


def test_node_that_missed_an_authority_key_rotation_accepts_the_next_and_ignores_older_key_sets(
    authority: Authority, tmp_path: Path
) -> None:
    keeper = invited(authority, tmp_path / "a")
    first = authority.rotate()
    second = authority.rotate()
    for notice in second:
        keeper.take(notice)
    assert keeper.take(first[0]) == ""
    assert keeper.credentials is not None
    assert keeper.credentials.serial == 3


def test_authority_notice_needs_a_valid_signature_for_its_cluster(authority: Authority, tmp_path: Path) -> None:
    keeper = invited(authority, tmp_path / "a")
    (notice, *_) = authority.notices()
    tampered = notice[:-1] + bytes([notice[-1] ^ 1])
    for bad in (tampered, notice[:20], b"PN1"):
        with pytest.raises(NoticeError):
            keeper.take(bad)
    signer = KeyManager(bytes.fromhex(next(authority.directory.glob("*.key")).read_text().strip()))
    foreign = sign_notice(AuthorityKeysUpdate(9, authority.trusted), signer, "another")
    with pytest.raises(NoticeError, match="signature"):
        keeper.take(foreign)


def test_node_ignores_renewed_admission_tickets_that_are_issued_to_other_nodes(
    authority: Authority, tmp_path: Path
) -> None:
    keepers = [invited(authority, tmp_path / name) for name in ("a", "b")]
    notices = authority.rotate()
    for keeper in keepers:
        changed = [keeper.take(notice) for notice in notices]
        assert sorted(changed) == ["", "", "authorities, set 2", "ticket"]


def test_cluster_authority_refuses_to_invite_a_banned_node_again(authority: Authority) -> None:
    invitation = authority.invite(name="a", ttl_seconds=YEAR)
    node = authority.ledger.nodes[0].node_id
    assert len(authority.ban(node)) == 120
    with pytest.raises(SettingsError, match="is banned"):
        authority.invite(name="a", ttl_seconds=YEAR, public_key=invitation.public_key)


def test_missing_cluster_invitation_error_shows_the_invite_command(tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match=r"palaver cluster invite --key [0-9a-f]{64}"):
        NodeCredentialManager(ClusterSettings(admission="authorities"), tmp_path)


def test_node_refuses_to_start_with_an_expired_cluster_admission_ticket(authority: Authority, tmp_path: Path) -> None:
    keeper = invited(authority, tmp_path / "a")
    assert keeper.credentials is not None
    past = (int(time.time()) - 10).to_bytes(8, "little")
    store = keeper._store
    assert store is not None
    store.save(replace(keeper.credentials, ticket=past + keeper.credentials.ticket[8:]))
    with pytest.raises(SettingsError, match="ticket of this node has expired"):
        NodeCredentialManager(ClusterSettings(admission="authorities"), tmp_path / "a")


def test_admission_ticket_with_an_unknown_signer_is_accepted_once_the_signing_key_arrives(
    authority: Authority, tmp_path: Path
) -> None:
    keeper = invited(authority, tmp_path / "a")
    *sets, ticket = authority.rotate()
    with pytest.raises(NoticeError, match="not signed by a known authority"):
        keeper.take(ticket)
    assert keeper.take(sets[0]) == "authorities, set 2"
    assert keeper.retry() == ["ticket"]
    assert keeper.retry() == []


def test_full_cluster_authority_ledger_drops_expired_nodes_and_keeps_banned_ones(
    authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority.invite(name="ended", ttl_seconds=-10)
    authority.ban(authority.ledger.nodes[0].node_id)
    for _ in range(8):
        authority.invite(name="ended too", ttl_seconds=-10)
    size = (authority.directory / module.LEDGER_FILE).stat().st_size
    monkeypatch.setattr(module, "MAX_LEDGER_BYTES", size)
    authority.invite(name="new", ttl_seconds=YEAR)
    assert [node.name for node in authority.ledger.nodes] == ["ended", "new"]
    assert Authority.open(authority.directory).ledger == authority.ledger


def test_cluster_authority_refuses_to_grow_its_ledger_beyond_the_size_that_it_can_read(
    authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority.invite(name="a", ttl_seconds=YEAR)
    before = authority.ledger
    monkeypatch.setattr(module, "MAX_LEDGER_BYTES", (authority.directory / module.LEDGER_FILE).stat().st_size)
    with pytest.raises(SettingsError, match=r"is full, with 2 nodes .* nothing was changed"):
        authority.invite(name="b", ttl_seconds=YEAR)
    assert authority.ledger == before
    assert Authority.open(authority.directory).ledger == before


def test_cluster_authority_reads_back_a_ledger_with_thousands_of_nodes(authority: Authority) -> None:
    authority.invite(name="a", ttl_seconds=YEAR)
    many = replace(authority.ledger, nodes=authority.ledger.nodes * 5_000)  # above a mebibyte
    authority._save(many)
    assert Authority.open(authority.directory).ledger == many


@pytest.mark.parametrize("name", ["", "two words", "x" * 65, "naïve", "tab\t"])
def test_creating_a_cluster_authority_refuses_an_invalid_cluster_name(tmp_path: Path, name: str) -> None:
    with pytest.raises(SettingsError, match="1 to 64 ASCII characters without blanks"):
        Authority.create(tmp_path / "authority", name)
    assert not (tmp_path / "authority").exists()


@pytest.mark.parametrize(
    ("asked", "rule"),
    [
        ({"name": "\x1b[31mred"}, "a line of at most 256 printable"),
        ({"name": "ü" * 128}, "at most 255 bytes"),
        ({"name": "x" * 257}, "a line of at most 256 printable"),
        ({"name": "a", "seeds": [f"{'x' * 240}:{port}" for port in range(1, 71)]}, "do not fit into a token"),
    ],
)
def test_invalid_invitation_arguments_leave_the_cluster_authority_ledger_unchanged(
    authority: Authority, asked: dict[str, object], rule: str
) -> None:
    before = authority.ledger
    with pytest.raises(SettingsError, match=rule):
        authority.invite(ttl_seconds=YEAR, **asked)  # type: ignore[arg-type] # by name
    assert authority.ledger == before


def test_cluster_authority_preserves_ledger_changes_made_by_another_process(authority: Authority) -> None:
    other = Authority.open(authority.directory)
    authority.invite(name="a", ttl_seconds=YEAR)
    authority.ban(authority.ledger.nodes[0].node_id)
    authority.rotate()
    other.invite(name="b", ttl_seconds=YEAR)
    ledger = Authority.open(authority.directory).ledger
    assert (ledger.serial, [key.state for key in ledger.keys]) == (2, ["active", "retiring"])
    assert [(node.name, node.banned) for node in ledger.nodes] == [("a", True), ("b", False)]


def test_concurrent_node_invitations_are_all_recorded_in_the_authority_ledger(authority: Authority) -> None:
    def invite(name: str) -> None:
        Authority.open(authority.directory).invite(name=name, ttl_seconds=YEAR)

    names = {f"node {number}" for number in range(24)}
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(invite, names))
    assert {node.name for node in Authority.open(authority.directory).ledger.nodes} == names


def test_cluster_ban_requires_a_hex_node_id_in_upper_or_lower_case(authority: Authority) -> None:
    invitation = authority.invite(name="ada", ttl_seconds=YEAR)
    for no_id in ("ada", "", "ab" * 15, "é" * 32):
        with pytest.raises(SettingsError, match="32 hex digits"):
            authority.ban(no_id)
    ban = authority.ban(node_id_of(invitation.public_key).upper())
    assert ban[32:48].hex() == node_id_of(invitation.public_key)
    assert authority.ledger.nodes[0].banned


def test_node_has_the_name_of_its_latest_named_invitation_unless_its_settings_name_it(
    authority: Authority, tmp_path: Path
) -> None:
    def start(token: str, name: str = "") -> str:
        cluster = ClusterSettings(enabled=True, admission="authorities", invitation=token)
        name = node_name(Settings(node=NodeSettings(name=name, state_dir=str(tmp_path)), cluster=cluster))
        NodeCredentialManager(cluster, tmp_path / "cluster")
        return name

    def renewal(name: str, years: int) -> str:
        return authority.invite(name=name, ttl_seconds=years * YEAR, public_key=first.public_key).token()

    first = authority.invite(name="", ttl_seconds=YEAR)
    assert start(first.token()) == socket.gethostname()
    assert start(named := renewal("a", 2)) == "a"
    assert start(named, "own") == "own"
    assert [start(token) for token in (f"file:{tmp_path}/deleted", renewal("", 3), "")] == ["a"] * 3
    assert [start(token) for token in (renewal("b", 4), named)] == ["b"] * 2
    assert node_name(Settings(cluster=ClusterSettings(enabled=True, invitation=named))) == "a"


def test_cluster_invitation_replaces_damaged_node_credentials(authority: Authority, tmp_path: Path) -> None:
    token = authority.invite(name="a", ttl_seconds=YEAR).token()
    NodeCredentialManager(ClusterSettings(invitation=token), tmp_path / "a")
    (tmp_path / "a" / "credentials").write_bytes(b"what a broken disk gives")
    with pytest.raises(SettingsError, match="start with an invitation again"):
        NodeCredentialManager(ClusterSettings(admission="authorities"), tmp_path / "a")
    assert NodeCredentialManager(ClusterSettings(invitation=token), tmp_path / "a").cluster == "test"


def test_node_with_a_renewed_admission_ticket_starts_although_its_invitation_has_expired(
    authority: Authority, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = ClusterSettings(invitation=authority.invite(name="a", ttl_seconds=YEAR).token())
    keeper = NodeCredentialManager(settings, tmp_path / "a")
    authority.invite(name="a", ttl_seconds=3 * YEAR, public_key=keeper.keys.public_key)
    for notice in authority.notices():
        keeper.take(notice)
    later = time.time() + 2 * YEAR
    monkeypatch.setattr(time, "time", lambda: later)
    assert NodeCredentialManager(settings, tmp_path / "a").credentials == keeper.credentials


@pytest.mark.parametrize("seeds", [["http://x/"], ["host:0"], "host:7882 and more"])
def test_cluster_invitation_with_invalid_seeds_is_refused(authority: Authority, seeds: Sequence[str]) -> None:
    with pytest.raises(SettingsError, match="a seed"):
        authority.invite(name="a", ttl_seconds=YEAR, seeds=seeds)
    assert authority.ledger.nodes == ()


def test_cluster_invitation_accepts_a_single_seed_as_a_string(authority: Authority) -> None:
    assert authority.invite(name="a", ttl_seconds=YEAR, seeds="host:7882").seeds == ("host:7882",)


def admitted_worker(authority: Authority, machine: Path, number: int) -> NodeCredentialManager:
    """Return the credentials with which a worker would start, after checking that the authority's keys admit the worker."""
    directory = IdentityStore(machine).prepare_worker(number)
    worker = NodeCredentialManager(ClusterSettings(admission="authorities"), directory)
    tag = PairwiseLinks(worker.keys, cluster="test").hello[8:16]
    assert is_signed(worker.admission()["ticket"], worker.keys.public_key, tag, authority.trusted, worker.keys)
    return worker


def with_workers(workers: int, token: str = "") -> Settings:
    cluster = ClusterSettings(enabled=True, admission="authorities", invitation=token)
    return Settings(gateway=GatewaySettings(workers=workers), cluster=cluster)


def test_keys_of_workers_are_the_same_in_every_release() -> None:
    second, third = derive_worker_keys(KeyManager(bytes(32)), 3)
    assert (second.get_private_key().hex()[:16], third.get_private_key().hex()[:16]) == (
        "8de6c0063227c78f",
        "456ad96abd7929e1",
    )


def test_worker_that_did_not_run_during_a_key_rotation_starts_with_a_new_ticket(
    authority: Authority, tmp_path: Path
) -> None:
    token = authority.invite(name="a", ttl_seconds=YEAR, workers=3).token()
    first = NodeCredentialManager(ClusterSettings(invitation=token), tmp_path)
    before = admitted_worker(authority, tmp_path, 3)
    old = authority.ledger.keys[0].id
    for notice in (*authority.rotate(), *authority.revoke_key(old)):
        first.take(notice)
    NodeCredentialManager(ClusterSettings(invitation=token), tmp_path)  # a restart with the old invitation
    assert admitted_worker(authority, tmp_path, 3).keys.node_id == before.keys.node_id != first.keys.node_id
    with pytest.raises(SettingsError, match="has no ticket for worker 4"):
        admitted_worker(authority, tmp_path, 4)


def test_inviting_the_key_of_a_machine_renews_all_its_workers_without_a_secret(
    authority: Authority, tmp_path: Path
) -> None:
    first = authority.invite(name="a", ttl_seconds=YEAR, workers=3)
    IdentityStore(tmp_path).adopt(first)
    renewal = authority.invite(name="a", ttl_seconds=2 * YEAR, public_key=first.public_key)
    IdentityStore(tmp_path).adopt(renewal)
    worker = admitted_worker(authority, tmp_path, 3)
    assert worker.credentials is not None
    assert (renewal.private_key, worker.credentials.not_after) == (b"", renewal.not_after)
    assert [node.not_after for node in authority.ledger.nodes] == [renewal.not_after] * 3
    with pytest.raises(SettingsError, match=f"belongs to the machine {node_id_of(first.public_key)}"):
        authority.invite(name="a", ttl_seconds=YEAR, public_key=worker.keys.public_key)


def test_single_node_needs_a_new_invitation_for_workers_and_keeps_its_key(authority: Authority, tmp_path: Path) -> None:
    single = authority.invite(name="a", ttl_seconds=YEAR)
    with pytest.raises(
        SettingsError, match=r"invited for 1 of its 2 workers .* `palaver cluster invite --workers auto`"
    ):
        check_invitation(with_workers(2, single.token()), tmp_path)
    store = IdentityStore(tmp_path / "cluster")
    store.adopt(single)
    with pytest.raises(SettingsError, match=r"invited for 1 of its 2 workers .* `palaver cluster id --workers auto`"):
        check_invitation(with_workers(2), tmp_path)
    with pytest.raises(SettingsError, match="cannot be derived from a public key"):
        authority.invite(name="a", ttl_seconds=YEAR, public_key=single.public_key, workers=2)
    keys = [worker.public_key for worker in derive_worker_keys(store.keys(), 2)]
    store.adopt(authority.invite(name="a", ttl_seconds=YEAR // 2, public_key=single.public_key, worker_keys=keys))
    check_invitation(with_workers(2), tmp_path)
    admitted_worker(authority, store.directory, 2)


def test_workers_that_were_invited_one_by_one_keep_their_keys_until_their_machine_is_invited(
    authority: Authority, tmp_path: Path
) -> None:
    for directory in (tmp_path, tmp_path / "node-1"):
        invited(authority, directory / "cluster")
    assert not workers_share_invitation(with_workers(2).cluster, tmp_path)
    IdentityStore(tmp_path / "cluster").save(Credentials.of(authority.invite(name="a", ttl_seconds=YEAR, workers=2)))
    assert workers_share_invitation(with_workers(2).cluster, tmp_path)
    assert not workers_share_invitation(ClusterSettings(admission="keys"), tmp_path)


def test_id_of_any_worker_stands_for_its_whole_machine_and_no_other(authority: Authority) -> None:
    other = node_id_of(authority.invite(name="a", ttl_seconds=YEAR).public_key)
    machine = authority.invite(name="b", ttl_seconds=YEAR, workers=3)
    ids = [node_id_of(key) for key in (machine.public_key, *machine.worker_tickets)]
    assert [authority.ids_of_machine(id.upper()) for id in ids] == [ids] * 3
    assert (authority.ids_of_machine(other), authority.ids_of_machine("ab" * 16)) == ([other], ["ab" * 16])
    authority.ban(ids[2])
    with pytest.raises(SettingsError, match="is banned"):
        authority.invite(name="b", ttl_seconds=YEAR, public_key=machine.public_key)


def test_invitation_with_a_damaged_ticket_of_a_worker_is_refused(authority: Authority) -> None:
    invitation = authority.invite(name="a", ttl_seconds=YEAR, workers=64, seeds=[f"{n:070}:7882" for n in range(64)])
    assert read_invitation(invitation.token()) == invitation
    for ticket in (invitation.ticket, b""):
        tickets = invitation.worker_tickets | {next(iter(invitation.worker_tickets)): ticket}
        with pytest.raises(SettingsError, match="is damaged"):
            read_invitation(replace(invitation, worker_tickets=tickets).token())


def rotated(authority: Authority, directory: Path, *, revokes: bool, is_legacy: bool) -> str:
    """Store a node's credentials after a key rotation, and return its invitation. `is_legacy`: as release 0.6 stores them."""
    token, first_key = authority.invite(name="a", ttl_seconds=YEAR).token(), authority.ledger.keys[0].id
    keeper = NodeCredentialManager(ClusterSettings(invitation=token), directory)
    for notice in (*authority.rotate(), *(authority.revoke_key(first_key) if revokes else ())):
        with suppress(NoticeError):  # a set of keys is signed by each of them
            keeper.take(notice)
    if is_legacy:
        IdentityStore(directory).save(replace(keeper.credentials, revoked=None))
    return token


@pytest.mark.parametrize("is_legacy", [False, True])
@pytest.mark.parametrize("revokes", [False, True])
def test_rotated_credentials_outrank_their_own_invitation_but_not_that_of_a_new_authority(
    authority: Authority, tmp_path: Path, caplog: pytest.LogCaptureFixture, revokes: bool, is_legacy: bool
) -> None:
    store = IdentityStore(tmp_path / "node")
    store.adopt(read_invitation(rotated(authority, store.directory, revokes=revokes, is_legacy=is_legacy)))
    assert (store.credentials().authorities, caplog.text) == (authority.trusted, "")

    new = Authority.create(tmp_path / "new", "test")
    invitation = new.invite(name="a", ttl_seconds=YEAR // 2, public_key=store.keys().public_key)
    store.adopt(invitation)
    assert "cluster.invitation" in caplog.text
    if revokes and is_legacy:  # nothing tells this invitation from one that a revoked key has signed
        assert f"delete {store.directory / 'credentials'} and restart" in caplog.text
        (store.directory / "credentials").unlink()
        store.adopt(invitation)
    assert store.credentials().authorities == new.trusted
