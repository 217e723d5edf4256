import os
from pathlib import Path

import pytest

from palaver.base.storage.private_file import read_private
from palaver.errors import SettingsError


@pytest.fixture
def secret(tmp_path: Path) -> Path:
    path = tmp_path / "identity"
    path.write_bytes(b"hush")
    return path


def test_group_readable_secret_file_is_read_and_made_private(secret: Path) -> None:
    secret.chmod(0o660)
    assert read_private(secret) == b"hush"
    assert secret.stat().st_mode & 0o777 == 0o600


def test_group_readable_secret_file_on_a_read_only_volume_gets_a_warning(
    secret: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def read_only(descriptor: int, mode: int) -> None:
        raise OSError(30, "Read-only file system")

    secret.chmod(0o440)
    monkeypatch.setattr(os, "fchmod", read_only)
    assert read_private(secret) == b"hush"
    assert f"{secret}: the file contains a secret, but its group can read it" in caplog.text


def test_world_readable_secret_file_is_refused(secret: Path) -> None:
    secret.chmod(0o644)
    with pytest.raises(SettingsError, match="other users can read it"):
        read_private(secret)
