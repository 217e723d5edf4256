"""SeaweedFS as a real server of the S3 API, with one bucket and two access keys."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.session import Session

from harness.networks.ports import free_port
from harness.suite.waiting import poll_until

BUCKET, ACCESS_KEY, SECRET_KEY = "calls", "AKIATESTRECORDER", "a-secret-of-the-test-store"
WRITER_KEY = "AKIATESTWRITER"
"""Access key without permissions, except those of a bucket's policy. Its secret is SECRET_KEY."""
PORT_OPTIONS = [f"-{server}.port{kind}" for server in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]

needs_store = pytest.mark.skipif(shutil.which("weed") is None, reason="needs SeaweedFS")


class ObjectStore:
    """Store whose URL is known before it runs. `before` is a prefix of its command, such as `ip netns exec …`."""

    def __init__(self, directory: Path, host: str = "127.0.0.1", before: tuple[str, ...] = ()) -> None:
        self._directory, self._host, self._before = directory, host, before
        self._ports = [free_port() for _ in PORT_OPTIONS]
        self.port = self._ports[0]
        self.url = f"http://{host}:{self.port}"
        self.client = Session().create_client(
            "s3",
            "us-east-1",
            endpoint_url=self.url,
            aws_access_key_id=ACCESS_KEY,
            aws_secret_access_key=SECRET_KEY,
            config=Config(retries={"total_max_attempts": 1}, proxies={}),
        )

    @contextmanager
    def running(self) -> Iterator[Self]:
        self._directory.mkdir(exist_ok=True)
        user = {
            "name": "test",
            "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
            "actions": ["Admin"],
        }
        writer = {
            "name": "writer",
            "credentials": [{"accessKey": WRITER_KEY, "secretKey": SECRET_KEY}],
            "actions": [],
        }
        (self._directory / "users.json").write_text(json.dumps({"identities": [user, writer]}))
        command = [
            *(*self._before, "weed", "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"),
            *("-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=64", "-volume.max=32"),
            *("-s3", "-s3.config=users.json", f"-s3.ip.bind={self._host}", "-s3.port.iceberg=0"),
            *(f"{option}={port}" for option, port in zip(PORT_OPTIONS, self._ports, strict=True)),
        ]
        log = self._directory / "log"
        with (
            log.open("w") as output,
            subprocess.Popen(command, cwd=self._directory, stdout=output, stderr=output) as server,
        ):

            def accepts_objects() -> bool:
                assert server.poll() is None, log.read_text()
                with suppress(BotoCoreError, ClientError):  # the first object creates the bucket
                    return bool(self.client.put_object(Bucket=BUCKET, Key="probe", Body=bytes(10_000)))
                return False

            try:
                poll_until(accepts_objects, "the store runs", pause=0.1)
                yield self
            finally:
                server.kill()
                self.client.close()

    def read(self, key: str) -> bytes:
        return self.client.get_object(Bucket=BUCKET, Key=key)["Body"].read()
