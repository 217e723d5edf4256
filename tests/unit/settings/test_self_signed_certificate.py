"""Creation, reuse and renewal of the self-signed certificate."""

import ssl
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from palaver.errors import SettingsError
from palaver.settings.dev import local_names
from palaver.settings.tls import LIFETIME, MIN_REMAINING, self_signed_certificate

HOSTS = ("192.0.2.7", "2001:db8::7", "desk.local")
NOW = datetime(2030, 1, 1, tzinfo=UTC)


def test_self_signed_certificate_covers_all_hosts_and_its_file_is_private(tmp_path: Path) -> None:
    file = self_signed_certificate(tmp_path, HOSTS)
    assert file.stat().st_mode & 0o777 == 0o600
    ssl.create_default_context(ssl.Purpose.CLIENT_AUTH).load_cert_chain(file)
    trust = ssl.create_default_context(cafile=str(file))
    (known,) = trust.get_ca_certs() or [ssl._ssl._test_decode_cert(str(file))]  # type: ignore[attr-defined]
    names = {value.lower() for _, value in known["subjectAltName"]}
    assert names == {"192.0.2.7", "2001:db8:0:0:0:0:0:7", "desk.local"}


def test_self_signed_certificate_is_reused_until_addresses_change_or_expiry_nears(tmp_path: Path) -> None:
    def made(hosts: tuple[str, ...], now: datetime) -> bytes:
        return self_signed_certificate(tmp_path, hosts, now).read_bytes()

    first = made(HOSTS, NOW)
    assert made(HOSTS, NOW + timedelta(days=300)) == first
    assert made(HOSTS[:1], NOW) == first, "those who accepted it need not again"
    moved = made(("198.51.100.7",), NOW)
    assert moved != first
    assert made(("198.51.100.7",), NOW + LIFETIME - MIN_REMAINING) != moved


def test_damaged_self_signed_certificate_file_is_replaced(tmp_path: Path) -> None:
    (tmp_path / "lan.pem").write_text("half a fi")
    ssl.create_default_context(ssl.Purpose.CLIENT_AUTH).load_cert_chain(self_signed_certificate(tmp_path, HOSTS))


def test_self_signed_certificate_without_host_names_is_replaced(tmp_path: Path) -> None:
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=desk -keyout lan.pem -out some.pem"
    subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    some = (tmp_path / "some.pem").read_text()
    (tmp_path / "lan.pem").write_text(some)
    assert self_signed_certificate(tmp_path, HOSTS).read_text() != some


def test_unwritable_self_signed_certificate_directory_raises_settings_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(SettingsError, match=r"lan\.pem: cannot be written"):
        self_signed_certificate(tmp_path / "file", HOSTS)


@pytest.mark.parametrize(
    ("hostname", "names"),
    [("Desk", ("desk.local",)), ("desk.example.org", ("desk.local",)), ("", ()), ("-", ()), ("a_b", ())],
)
def test_local_host_names_for_the_self_signed_certificate_are_valid_mdns_names(
    hostname: str, names: tuple[str, ...]
) -> None:
    assert local_names(hostname) == names
