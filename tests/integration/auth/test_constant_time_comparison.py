"""Secrets are compared in constant time: by hmac.compare_digest, whole, wherever the first wrong byte is."""

import hmac
import time

import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from palaver.auth.token_verifier import TokenVerifier
from palaver.auth.tokens import mint
from palaver.protocol.errors import ProtocolError
from palaver.settings import AuthSettings


@pytest.fixture
def compared(monkeypatch: pytest.MonkeyPatch) -> list[tuple[int, int]]:
    """The lengths of what was compared."""
    seen: list[tuple[int, int]] = []
    real = hmac.compare_digest

    def spy(one: bytes, other: bytes) -> bool:
        seen.append((len(one), len(other)))
        return real(one, other)

    monkeypatch.setattr(hmac, "compare_digest", spy)
    return seen


def with_byte(text: str, at: int) -> str:
    """The text with another letter at that place."""
    letters = list(text)
    letters[at] = "A" if letters[at] != "A" else "B"
    return "".join(letters)


@pytest.mark.parametrize("wrong", [0, 20, -2])
def test_token_signature_is_compared_in_constant_time(compared: list[tuple[int, int]], wrong: int) -> None:
    head, _, signature = mint(KEY_ID, SECRET, identity="alice", now=time.time()).rpartition(".")
    verifier = TokenVerifier(AuthSettings(keys={KEY_ID: SECRET}), time.time)
    compared.clear()
    with pytest.raises(ProtocolError, match="signature"):
        verifier.verify(f"{head}.{with_byte(signature, wrong)}")
    assert set(compared) == {(32, 32)}, "once for each form in which the secret may have been used"


@pytest.mark.parametrize("wrong", [0, -1])
async def test_admin_token_is_compared_in_constant_time(compared: list[tuple[int, int]], wrong: int) -> None:
    http = {"admin_token": ADMIN_TOKEN}
    async with running_node(media={"embedded": False}, http=http) as node:
        headers = {"Authorization": f"Bearer {with_byte(ADMIN_TOKEN, wrong)}"}
        assert (await node.ask("/v1/rooms", headers=headers)).status == 401
    assert compared == [(len(ADMIN_TOKEN), len(ADMIN_TOKEN))]
