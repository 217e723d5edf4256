"""Clients with an RSA certificate in both DTLS roles, at the native media engine."""

import re
from typing import Literal

import pytest
from aiortc import RTCCertificate, RTCSessionDescription
from aiortc.rtcdtlstransport import generate_certificate
from cryptography.hazmat.primitives.asymmetric import rsa
from OpenSSL import SSL

from harness.processes.node import running_node
from harness.rtc.media import LOOPBACK
from harness.rtc.whip import WHIP_ENABLED, ask, endpoint_url
from harness.suite.waiting import wait_until
from palaver.rtc import peer_connection

REASONS = {
    "fingerprint": "matches no fingerprint",
    "key": "signature verification failed",
    "size": "RSA key of fewer than 2048 bits",
}


class AnyKeyContext(SSL.Context):
    """Context that serves RSA keys of any size, as mbedTLS does. aiortc would restrict its cipher suites to ECDSA."""

    def __init__(self, method: int) -> None:
        super().__init__(method)
        super().set_cipher_list(b"ECDHE:@SECLEVEL=0")

    def set_cipher_list(self, cipher_list: bytes) -> None:
        pass


def with_wrong_secret(key: rsa.RSAPrivateKey) -> rsa.RSAPrivateKey:
    """Return a key with the same public part, whose signatures are invalid."""
    old = key.private_numbers()
    new = rsa.RSAPrivateNumbers(old.p, old.q, old.d + 2, old.dmp1 + 2, old.dmq1 + 2, old.iqmp, old.public_numbers)
    return new.private_key(unsafe_skip_rsa_key_validation=True)


@pytest.mark.parametrize("fault", [None, "fingerprint", "key", "size"])
@pytest.mark.parametrize("role", ["actpass", "passive"])
async def test_dtls_accepts_an_rsa_certificate_only_with_a_matching_fingerprint_and_a_private_key_of_2048_bits(
    role: str,
    fault: Literal["fingerprint", "key", "size"] | None,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    key = rsa.generate_private_key(65537, 1024 if fault == "size" else 2048)
    monkeypatch.setattr(SSL, "Context", AnyKeyContext)
    certificate = RTCCertificate(with_wrong_secret(key) if fault == "key" else key, generate_certificate(key))
    connection = peer_connection(addresses=LOOPBACK)
    connection._RTCPeerConnection__certificates = [certificate]  # aiortc has no setting for it
    async with running_node(doors=WHIP_ENABLED) as node:
        try:
            connection.addTransceiver("audio", direction="sendonly")
            await connection.setLocalDescription(await connection.createOffer())
            offer = connection.localDescription.sdp.replace("a=setup:actpass", f"a=setup:{role}")
            if fault == "fingerprint":
                offer = re.sub(r"(a=fingerprint:\S+) ..:..:..:..", r"\1 00:00:00:00", offer)
            reply = await ask(endpoint_url(node, "/whip"), body=offer, token=node.token("camera", "studio"))
            await connection.setRemoteDescription(RTCSessionDescription(reply.text, "answer"))
            if fault is None:
                await wait_until(lambda: connection.connectionState == "connected", "the client connects")
            else:
                await wait_until(lambda: REASONS[fault] in caplog.text, "the node refuses the certificate")
                assert re.search(f"was never established: .*{REASONS[fault]}", caplog.text)
                assert connection.connectionState != "connected"
                if fault == "size":
                    await wait_until(lambda: connection.connectionState == "failed", "the client gets an alert")
        finally:
            await connection.close()
