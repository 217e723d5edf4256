"""DTLS clients with an RSA certificate, at the native media engine."""

from __future__ import annotations

import re
from typing import Literal

import pytest
from aiortc import RTCCertificate, RTCSessionDescription
from aiortc.rtcdtlstransport import generate_certificate
from cryptography.hazmat.primitives.asymmetric import rsa

from harness.media import LOOPBACK
from harness.node import running_node
from harness.waiting import wait_until
from harness.whip import WHIP_ENABLED, ask, endpoint_url
from palaver.rtc import peer_connection


def with_wrong_secret(key: rsa.RSAPrivateKey) -> rsa.RSAPrivateKey:
    """Return a key with the same public part, whose signatures are invalid."""
    old = key.private_numbers()
    new = rsa.RSAPrivateNumbers(old.p, old.q, old.d + 2, old.dmp1 + 2, old.dmq1 + 2, old.iqmp, old.public_numbers)
    return new.private_key(unsafe_skip_rsa_key_validation=True)


@pytest.mark.parametrize("fault", [None, "fingerprint", "key"])
async def test_dtls_accepts_an_rsa_certificate_only_with_a_matching_fingerprint_and_private_key(
    fault: Literal["fingerprint", "key"] | None, caplog: pytest.LogCaptureFixture
) -> None:
    key = rsa.generate_private_key(65537, 2048)
    certificate = RTCCertificate(with_wrong_secret(key) if fault == "key" else key, generate_certificate(key))
    connection = peer_connection(addresses=LOOPBACK)
    connection._RTCPeerConnection__certificates = [certificate]  # aiortc has no setting for it
    async with running_node(doors=WHIP_ENABLED) as node:
        try:
            connection.addTransceiver("audio", direction="sendonly")
            await connection.setLocalDescription(await connection.createOffer())
            offer = connection.localDescription.sdp
            if fault == "fingerprint":
                offer = re.sub(r"(a=fingerprint:\S+) ..:..:..:..", r"\1 00:00:00:00", offer)
            reply = await ask(endpoint_url(node, "/whip"), body=offer, token=node.token("camera", "studio"))
            await connection.setRemoteDescription(RTCSessionDescription(reply.text, "answer"))
            if fault is None:
                await wait_until(lambda: connection.connectionState == "connected", "the client connects")
            else:
                reason = {"fingerprint": "matches no fingerprint", "key": "signature verification failed"}[fault]
                await wait_until(lambda: reason in caplog.text, "the node refuses the certificate")
                assert connection.connectionState != "connected"
        finally:
            await connection.close()
