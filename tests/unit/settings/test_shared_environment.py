"""Settings that all replicas can share: cluster.secret, cluster.expected_machines, and a cluster.host that selects an address."""

import textwrap
from pathlib import Path

import pytest

from palaver.cluster.membership.authority import Authority
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.errors import SettingsError
from palaver.settings import ClusterSettings, Override, Settings, load, remarks
from palaver.settings.cluster_host import choose_address

SECRET = "a secret of all replicas, 0123456789"
SHARED = {"cluster.enabled": "true", "cluster.secret": SECRET}


def load_with(values: dict[str, str], *, files: bool = True) -> Settings:
    return load(overrides=[Override("--set", *entry) for entry in (SHARED | values).items()], files=files)


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"cluster.secret": SECRET[:31]}, "at least 32 bytes"),
        ({"cluster.secret": "/etc/palaver/secrets/cluster.secret"}, "is a path"),
        ({"cluster.invitation": "file:token"}, "cluster.invitation exclude each other"),
        ({"cluster.keys": "a" * 64}, "cluster.keys exclude each other"),
        ({"cluster.authorities": "a" * 64}, "cluster.authorities exclude each other"),
        ({"cluster.admission": "keys"}, "by keys exclude each other"),
        ({"auth.keys.prod": f"{SECRET}\n"}, "must differ"),
        ({"http.admin_token": SECRET}, "must differ"),
        ({"cluster.enabled": "false"}, "cluster.secret requires cluster.enabled"),
        ({"cluster.enabled": "false", "cluster.expected_machines": "3"}, "expected_machines requires cluster.enabled"),
        ({"cluster.host": "eth0"}, "a network such as"),
        ({"cluster.host": "10.0.0.1/8"}, "a network such as"),
        ({"cluster.host": "2001:db8:5::/48"}, "this machine has only"),
    ],
)
def test_mistake_is_refused_without_showing_the_secret(values: dict[str, str], message: str) -> None:
    with pytest.raises(SettingsError, match=message) as error:
        load_with(values)
    assert SECRET[:31] not in str(error.value)


def test_commands_that_start_no_node_need_no_address_in_the_network() -> None:
    settings = load_with({"cluster.host": "2001:db8:5::/48"}, files=False)
    assert not any("cluster" in remark for remark in remarks(settings))


@pytest.mark.parametrize(
    ("seeds", "sources", "expected"),
    [
        ([], [], "10.2.0.2"),
        (["10.1.0.2"], ["10.2.0.2"], "10.1.0.2"),
        (["10.1.0.9"], ["10.1.0.2"], "10.1.0.2"),
        (["10.1.0.2", "10.2.0.2"], ["10.1.0.2"], "10.1.0.2"),
        (["fd00::2", "10.1.0.2"], ["fd00::2"], "10.1.0.2"),
        (["fd00::9"], ["fd00::2"], "fd00::2"),
    ],
)
def test_address_towards_the_seeds_goes_before_the_default_route(
    seeds: list[str], sources: list[str], expected: str
) -> None:
    assert choose_address(["fd00::2", "10.1.0.2", "10.2.0.2"], seeds, sources, "10.2.0.2") == expected


def test_secret_from_a_file_replaces_the_authority_of_an_earlier_invitation(tmp_path: Path) -> None:
    invitation = Authority.create(tmp_path / "authority", "old").invite(name="a", ttl_seconds=600)
    NodeCredentialManager(ClusterSettings(invitation=invitation.token()), tmp_path)
    (tmp_path / "secret").write_text(f"{SECRET}\n")
    keeper = NodeCredentialManager(load_with({"cluster.secret": f"file:{tmp_path}/secret"}).cluster, tmp_path)
    fresh = NodeCredentialManager(ClusterSettings(secret=SECRET), None)
    assert (keeper.cluster, keeper.authorities) == (fresh.cluster, fresh.authorities)
    assert fresh.keys.public_key != keeper.keys.public_key == invitation.public_key


@pytest.mark.parametrize("separator", ["\n", "\r\n    ", " "])
def test_wrapped_invitation_is_accepted_from_every_source(separator: str, tmp_path: Path) -> None:
    invitation = Authority.create(tmp_path / "authority", "palaver").invite(name="a", ttl_seconds=600, workers=64)
    file, variable = tmp_path / "cluster.invitation", "PALAVER_CLUSTER__INVITATION"
    file.write_text(text := separator.join(textwrap.wrap(invitation.token(), 72)))
    for environ in ({variable: text}, {f"{variable}_FILE": str(file)}, {"CREDENTIALS_DIRECTORY": str(tmp_path)}):
        cluster = load(environ=environ | {"PALAVER_CLUSTER__ENABLED": "true"}).cluster
        assert NodeCredentialManager(cluster, None).keys.public_key == invitation.public_key
