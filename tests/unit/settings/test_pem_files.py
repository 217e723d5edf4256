"""Certificates and keys in the file encodings that editors save."""

from pathlib import Path

import pytest
import trustme

from palaver.cli.doctor.certificate_trust import verification_error
from palaver.cluster.links.nats.client import _tls_context
from palaver.settings import Override, read
from palaver.settings.tls import mismatch_hint, read_certificate, server_tls


@pytest.mark.parametrize("encoding", ["ascii", "utf-8-sig"])
def test_tls_certificate_and_key_load_with_crlf_and_a_byte_order_mark(tmp_path: Path, encoding: str) -> None:
    issued = trustme.CA().issue_cert("localhost")
    chain = "".join(each.bytes().decode() for each in issued.cert_chain_pems)
    certificate, key = tmp_path / "c.pem", tmp_path / "k.pem"
    certificate.write_text(chain, encoding, newline="\r\n")
    key.write_text(issued.private_key_pem.bytes().decode(), encoding, newline="\r\n")
    pair = str(certificate), str(key)
    _, problems = read(
        overrides=[
            Override("", f"gateway.{name}", file)
            for name, file in zip(("tls_certificate", "tls_key"), pair, strict=True)
        ]
    )
    assert problems == []
    assert server_tls("gateway", *pair) is not None
    assert read_certificate(pair[0]).split() == chain.split()
    assert verification_error(*pair, host="localhost") is not None, "this machine does not know who has signed it"
    assert mismatch_hint(*pair).startswith("; the certificate for the key is number 1")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_ca_file_loads_with_comments_and_a_byte_order_mark(tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "ca.pem"
    file.write_text("# Hitelesítő\n" + trustme.CA().cert_pem.bytes().decode(), encoding)
    assert len(_tls_context(str(file)).get_ca_certs()) == 1
