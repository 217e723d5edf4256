"""Commands reach the local node over TLS, whatever the state of the side port's certificate."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme

from harness.clients.operator import ADMIN_TOKEN
from harness.processes.command import palaver
from harness.processes.process import NodeProcess, serving_process, write_settings


def settings(file: Path, issued: trustme.LeafCert) -> str:
    """Of a side port with this certificate, whose key is in the same file."""
    issued.private_key_and_cert_chain_pem.write_to_path(str(file))
    return f"[http]\nadmin_token = '{ADMIN_TOKEN}'\ntls_certificate = '{file}'\ntls_key = '{file}'\n"


def rooms(directory: Path) -> str:
    return palaver("rooms", "--json", "--state-dir", str(directory / "state"))


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    ended = trustme.CA().issue_cert("127.0.0.1", not_after=datetime.now(UTC) - timedelta(1))
    with serving_process(tmp_path, settings(tmp_path / "old.pem", ended)) as node:
        yield node


def test_cli_reaches_the_local_node_despite_an_expired_replaced_or_misnamed_tls_certificate(
    node: NodeProcess, tmp_path: Path
) -> None:
    assert rooms(tmp_path) == "[]\n", "it has expired"

    authority = trustme.CA()
    settings(tmp_path / "old.pem", authority.issue_cert("127.0.0.1"))
    assert rooms(tmp_path) == "[]\n", "the node still shows the one before"

    write_settings(tmp_path, settings(tmp_path / "new.pem", authority.issue_cert("127.0.0.1")))
    node.reload()
    (tmp_path / "old.pem").unlink()
    assert rooms(tmp_path) == "[]\n"


def test_cli_distinguishes_a_tls_mismatch_in_the_admin_url_from_an_unreachable_node(
    tmp_path: Path, node: NodeProcess
) -> None:
    (tmp_path / "open").mkdir()
    with serving_process(tmp_path / "open", f"[http]\nadmin_token = '{ADMIN_TOKEN}'") as without:
        for url, reason in (
            (node.http, "its certificate is not trusted here (unable to get local issuer certificate)"),
            (node.http.replace("https:", "http:"), "if the server uses TLS, begin the URL with https://"),
            (without.http.replace("http:", "https:"), "the server does not use TLS: begin the URL with http://"),
        ):
            assert reason in palaver("rooms", "--url", url, "--admin-token", ADMIN_TOKEN, code=1)
        api = ("--url", f"{without.http}/v1/", "--admin-token", ADMIN_TOKEN)  # as in docs/admin.md
        assert palaver("rooms", "--json", *api) == "[]\n"
