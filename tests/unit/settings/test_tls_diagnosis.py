"""Wrong certificate and key files: the error names the file and its content, and the suggested command repairs it."""

import base64
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
    pkcs7,
    pkcs12,
)
from typer.testing import CliRunner

from harness.processes.node import running_node
from palaver.cli import app
from palaver.errors import SettingsError
from palaver.gateway.tls import GatewayTls
from palaver.settings import GatewaySettings, Override, read
from palaver.settings.tls import read_chain, server_tls

PASSPHRASE = b"correct horse"
ISSUER = trustme.CA().create_child_ca()
ISSUED = ISSUER.issue_cert("localhost")
LEAF, INTERMEDIATE = (blob.bytes() for blob in ISSUED.cert_chain_pems)
CHAIN, KEY = LEAF + INTERMEDIATE, ISSUED.private_key_pem.bytes()
CERTIFICATES, PRIVATE = x509.load_pem_x509_certificates(CHAIN), load_pem_private_key(KEY, None)
LOCKED = BestAvailableEncryption(PASSPHRASE)
REQUEST = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(PRIVATE, hashes.SHA256())
PFX = pkcs12.serialize_key_and_certificates(b"site", PRIVATE, CERTIFICATES[0], CERTIFICATES[1:], LOCKED)
P7B = pkcs7.serialize_certificates(CERTIFICATES[:1], Encoding.PEM)


def encode_key(encoding=Encoding.PEM, form=PrivateFormat.PKCS8, encryption=None, key=PRIVATE):
    return key.private_bytes(encoding, form, encryption or NoEncryption())


CONVERTIBLE = {
    "passphrase": ("key", encode_key(encryption=LOCKED), "a private key with a passphrase"),
    "old passphrase": (
        "key",
        encode_key(form=PrivateFormat.TraditionalOpenSSL, encryption=LOCKED),
        "a private key with",
    ),
    "DER key": ("key", encode_key(Encoding.DER), "a private key in binary DER"),
    "locked DER key": ("key", encode_key(Encoding.DER, encryption=LOCKED), "a private key in binary DER"),
    "PFX key": ("key", PFX, "a PKCS #12 archive"),
    "PFX": ("certificate", PFX, "a PKCS #12 archive"),
    "joined": ("certificate", LEAF.rstrip() + INTERMEDIATE, "two PEM blocks without a line end"),
    "DER": ("certificate", CERTIFICATES[0].public_bytes(Encoding.DER), "a certificate in binary DER"),
    "P7B": ("certificate", P7B, "certificates in PKCS #7"),
    "P7B of Windows": ("certificate", P7B.replace(b"PKCS7", b"CERTIFICATE"), "certificates in PKCS #7"),
    "DER P7B": ("certificate", pkcs7.serialize_certificates(CERTIFICATES[:1], Encoding.DER), "certificates in PKCS #7"),
    "CR": ("key", KEY.replace(b"\n", b"\r"), "PEM with CR as line ends"),
    "base64": ("certificate", base64.b64encode(CHAIN), "PEM that is encoded in base64"),
}
"""Wrong setting, content of its file, and description in the error."""

UNUSABLE = {
    "request": ("certificate", REQUEST.public_bytes(Encoding.PEM), "a certificate signing request, but"),
    "DER request": ("certificate", REQUEST.public_bytes(Encoding.DER), "a certificate signing request, but"),
    "key twice": ("certificate", KEY, "a private key, but must name the certificate"),
    "certificate twice": ("key", CHAIN, "a certificate, but must name the private key"),
    "public key": (
        "key",
        PRIVATE.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo),
        "a public key, but",
    ),
    "SSH key": ("key", encode_key(form=PrivateFormat.OpenSSH), "an SSH key, but"),
    "empty certificate": ("certificate", b"", "nothing (the file is empty)"),
    "empty key": ("key", b"\n", "nothing (the file is empty)"),
    "web page": ("certificate", b"<html>404</html>", "data in an unknown format"),
    "truncated": ("certificate", CHAIN[:-100], "a PEM block that lacks its BEGIN or END line"),
    "lost line": ("certificate", LEAF[:93] + LEAF[158:], "a PEM block with damaged content"),
    "UTF-16": ("key", KEY.decode().encode("utf-16"), "PEM in UTF-16 or UTF-32: save the file as UTF-8"),
    "UTF-32": ("certificate", CHAIN.decode().encode("utf-32-be"), "PEM in UTF-16 or UTF-32: save the file as UTF-8"),
    "one line": ("key", KEY.replace(b"\n", b"\\n"), "PEM with damaged lines"),
    "indented": ("key", b"  " + KEY.replace(b"\n", b"\n  "), "PEM with damaged lines"),
}


def write_files(directory, **contents):
    files = {part: directory / f"my {part}" for part in ("certificate", "key")}
    for part, content in ({"certificate": CHAIN, "key": KEY} | contents).items():
        files[part].write_bytes(content)
    return {part: str(file) for part, file in files.items()}


def find_error(files, group="gateway"):
    """Return the only error in the settings, which a starting port must report in the same words."""
    _, (problem,) = read(overrides=[Override("", f"{group}.tls_{part}", name) for part, name in files.items()])
    with pytest.raises(SettingsError) as raised:
        server_tls(group, files["certificate"], files["key"])
    assert str(raised.value) in str(problem)
    assert KEY.splitlines()[1].decode() not in str(raised.value)
    return str(raised.value)


@pytest.mark.skipif(shutil.which("openssl") is None, reason="needs openssl")
@pytest.mark.parametrize("mistake", CONVERTIBLE)
def test_suggested_command_converts_the_file_into_one_that_loads(tmp_path, mistake):
    part, content, description = CONVERTIBLE[mistake]
    files = write_files(tmp_path, **{part: content})
    error = find_error(files)
    assert error.startswith(f"gateway.tls_{part} ({files[part]!r}) holds {description}")
    (command,) = re.findall("`(.*)`", error)
    # Without a terminal, openssl reads the passphrase from its input.
    subprocess.run(["sh", "-c", command], input=PASSPHRASE + b"\n", check=True, start_new_session=True)
    files[part] += ".converted.pem"
    assert GatewayTls.load(GatewaySettings(tls_certificate=files["certificate"], tls_key=files["key"])) is not None
    if mistake in ("PFX", "joined", "base64"):
        assert len(read_chain(files["certificate"])) == 2
    if part == "key":
        assert os.stat(files["key"]).st_mode & 0o077 == 0


@pytest.mark.parametrize("mistake", UNUSABLE)
def test_error_names_the_wrong_file_and_its_content(tmp_path, mistake):
    part, content, description = UNUSABLE[mistake]
    files = write_files(tmp_path, **{part: content})
    assert find_error(files, "http").startswith(f"http.tls_{part} ({files[part]!r}) holds {description}")


@pytest.mark.parametrize(
    ("contents", "advice"),
    [
        ({"certificate": KEY, "key": CHAIN}, "swap the two settings"),
        ({"key": ISSUER.private_key_pem.bytes(), "certificate": LEAF}, "the key belongs to another certificate"),
        ({"key": encode_key(key=ed25519.Ed25519PrivateKey.generate())}, "the key belongs to another certificate"),
        ({"certificate": INTERMEDIATE + LEAF}, "the certificate for the key is number 2 in its file"),
    ],
    ids=["swapped", "other key", "other algorithm", "wrong order"],
)
def test_error_says_why_two_valid_files_do_not_match(tmp_path, contents, advice):
    assert advice in find_error(write_files(tmp_path, **contents))


def test_error_names_a_directory_and_a_file_without_permission():
    with tempfile.TemporaryDirectory() as directory:  # another user cannot enter tmp_path
        os.chmod(directory, 0o755)
        files = write_files(Path(directory))
        assert "Is a directory; name the PEM file" in find_error(files | {"certificate": directory})
        os.chmod(files["key"], 0)
        user = os.geteuid()
        os.seteuid(user or 65534)  # root can read every file
        try:
            error = find_error(files)
        finally:
            os.seteuid(user)
        assert error.startswith(f"gateway.tls_key ({files['key']!r}) cannot be read: Permission denied; let the node's")


def test_check_config_names_the_content_of_a_wrong_file(tmp_path):
    files = write_files(tmp_path, certificate=PFX)
    config = tmp_path / "palaver.toml"
    config.write_text("[gateway]\n" + "".join(f"tls_{part} = {json.dumps(name)}\n" for part, name in files.items()))
    result = CliRunner().invoke(app.build_app(), ["check-config", str(config)])
    assert result.exit_code != 0
    assert "openssl pkcs12" in result.output


@pytest.mark.parametrize("group", ["gateway", "http"])
async def test_reload_names_the_content_of_a_wrong_file(tmp_path, group):
    settings = {f"tls_{part}": name for part, name in write_files(tmp_path).items()}
    async with running_node(source=lambda: node.node.settings, media={"embedded": False}, **{group: settings}) as node:
        write_files(tmp_path, key=encode_key(encryption=LOCKED))
        assert not await node.node.reloader.reload()
        assert (
            f"{group}.tls_key ({settings['tls_key']!r}) holds a private key with a passphrase"
            in node.node.reloader.problem
        )
