"""The examples of docs/tokens.md print tokens that a node takes, as far as this machine has their languages."""

import os
import subprocess
import sys
import time

import pytest

from harness.inputs.permission_tables import CLAIMS, DEFAULT_GRANTS
from harness.programs.manual import code_blocks
from palaver.auth.jwt_payload import ParticipantJwtPayload, VideoGrants
from palaver.auth.token_verifier import TokenVerifier
from palaver.rooms.rights import Grants
from palaver.settings import AuthSettings

pytestmark = pytest.mark.quick

SECRET = "a secret for tests, of more than 32 bytes"

COMMANDS = {
    "python": [sys.executable, "-c"],
    "javascript": ["node", "-e"],
    "php": ["php", "-r"],
    "ruby": ["ruby", "-e"],
}


def runs(command: list[str], program: str) -> bool:
    try:
        return subprocess.run([*command, program], capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


@pytest.mark.parametrize(
    ("language", "program"),
    [(language, program) for language in COMMANDS for program in code_blocks("docs/tokens.md", language)],
    ids=lambda each: each[:10],
)
def test_documented_example_creates_a_valid_token(language: str, program: str) -> None:
    command = COMMANDS[language]
    if not runs(command, 'require "jwt"' if language == "ruby" else ""):
        pytest.skip(f"{command[0]} is not installed")
    environ = {**os.environ, "SECRET": SECRET}
    done = subprocess.run([*command, program], env=environ, capture_output=True, text=True, check=True)
    claims = TokenVerifier(AuthSettings(keys={"prod": SECRET}), time.time).verify(done.stdout.strip())
    assert (claims.identity, claims.grants) == ("alice", Grants(room="demo", room_join=True))
    assert claims.issued_at == pytest.approx(claims.expires_at - 3600, abs=1)


def test_token_docs_list_every_jwt_claim_and_grant() -> None:
    # Only nodes write these claims.
    ours = {"orig_iat", "orig_exp", "jti", "job", "job_id", "worker", "palaver_login", "palaver_chosen"}
    ours.add("roomPreset")  # read only to refuse it
    assert (
        CLAIMS.keys() | DEFAULT_GRANTS.keys()
        == {*ParticipantJwtPayload.__struct_encode_fields__, *VideoGrants.__struct_encode_fields__, "iss"} - ours
    )
