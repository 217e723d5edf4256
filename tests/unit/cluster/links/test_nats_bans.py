"""Persistence of bans and incarnations in a cluster over NATS."""

from pathlib import Path

import pytest

from palaver.cluster.links.nats.member import BANS, AuthorityNoticeReceiver, NatsMembership
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.core import KeyManager, sign_ban
from palaver.errors import SettingsError, StartError
from palaver.settings import ClusterSettings

ADMINISTRATOR = KeyManager()


def settings(cluster: str) -> ClusterSettings:
    authorities = (ADMINISTRATOR.public_key.hex(),)
    return ClusterSettings(nats="nats://127.0.0.1:1", name=cluster, authorities=authorities)


def decrees(directory: Path, cluster: str) -> AuthorityNoticeReceiver:
    return AuthorityNoticeReceiver(NodeCredentialManager(settings(cluster), directory), directory)


def test_stored_node_bans_of_a_nats_cluster_apply_only_to_that_cluster(tmp_path: Path) -> None:
    one, other = KeyManager().node_id, KeyManager().node_id
    decrees(tmp_path, "garden").apply(sign_ban(ADMINISTRATOR, "garden", one))
    elsewhere = decrees(tmp_path, "forest")
    assert elsewhere.bans == {}
    elsewhere.apply(sign_ban(ADMINISTRATOR, "forest", other))
    assert decrees(tmp_path, "garden").bans.keys() == {one}
    assert decrees(tmp_path, "forest").bans.keys() == {other}


def test_damaged_ban_file_of_a_nats_cluster_is_refused_with_its_file_name(tmp_path: Path) -> None:
    decrees(tmp_path, "garden").apply(sign_ban(ADMINISTRATOR, "garden", KeyManager().node_id))
    file = tmp_path / BANS
    whole = file.read_bytes()
    for damaged in (whole[:-1], bytes([whole[0] ^ 1]) + whole[1:], whole[:50] + b"\0" + whole[51:]):
        file.write_bytes(damaged)
        with pytest.raises(SettingsError, match=f"{BANS}: is damaged"):
            decrees(tmp_path, "garden")


async def test_damaged_incarnation_file_prevents_a_nats_cluster_member_from_starting(tmp_path: Path) -> None:
    (tmp_path / "view").mkdir()
    (tmp_path / "view" / "incarnation").write_bytes(b"what a broken disk gives")
    with pytest.raises(StartError, match="incarnation file is damaged; remove it"):
        await NatsMembership(settings("garden"), name="a", directory=tmp_path).start()
