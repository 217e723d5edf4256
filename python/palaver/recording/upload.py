"""Upload of a recording's files to S3 or a compatible store, in chunks. A further run continues an interrupted one.

    python -m palaver.recording.upload < job.json

A node runs this module as a process, and repeats the run after a failure. The `UploadJob` comes on standard input, because other
users can read a command line. The `UploadResult` goes to standard output.
"""

from __future__ import annotations

import base64
import fcntl
import hashlib
import math
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from palaver.protocol.mixes import RecordedObject
from palaver.protocol.object_store import S3Store
from palaver.storage.files import write_atomically

PROGRESS_FILE: Final = ".upload.json"
CHUNK_BYTES: Final = 8 << 20
"""Size of a part of a multipart upload, in bytes. S3 requires 5 MiB."""
MAX_CHUNKS: Final = 10_000
"""Maximum number of parts that S3 allows. A larger file gets larger parts."""
CONTENT_TYPES: Final = {
    ".mp4": "video/mp4",
    ".ogg": "audio/ogg",
    ".mp3": "audio/mpeg",
    ".webm": "video/webm",
    ".mkv": "video/x-matroska",
    ".json": "application/json",
}
REFUSALS: Final = frozenset(
    {"AccessDenied", "ExpiredToken", "InvalidAccessKeyId", "InvalidArgument", "InvalidBucketName", "InvalidTag"}
    | {"InvalidToken", "KeyTooLongError", "MetadataTooLarge", "NoSuchBucket", "SignatureDoesNotMatch"}
)
"""Error codes of S3 that a repetition of the same request would get again."""


class UploadJob(Struct):
    store: S3Store
    folder: str
    """Folder of the recording, which keeps the progress."""
    files: dict[str, str]
    """Key of each object, by the path of its file."""


class UploadResult(Struct):
    objects: list[RecordedObject] = []
    """Objects that the store has confirmed, in the order of the job's files."""
    error: str = ""
    is_refused: bool = False
    """Whether the store has refused the bucket, the credentials, a key or an option."""


class _FileProgress(Struct):
    upload_id: str = ""
    etags: list[str] = []
    """Tags of the confirmed chunks. They are stored, because credentials that may only write cannot list them."""
    is_complete: bool = False


class Uploader:
    """One attempt at a job. Only one may run for a folder at a time."""

    def __init__(self, job: UploadJob) -> None:
        self._store, self._client = job.store, _create_client(job.store)
        self._path = Path(job.folder, PROGRESS_FILE)
        self._progress: dict[str, _FileProgress] = {}
        with suppress(FileNotFoundError, msgspec.DecodeError):
            self._progress = msgspec.json.decode(self._path.read_bytes(), type=dict[str, _FileProgress])

    def upload(self, path: Path, key: str) -> RecordedObject:
        """Upload what the store lacks of a file. Raise OSError, or an exception of botocore."""
        from botocore.exceptions import ClientError

        target = {"Bucket": self._store.bucket, "Key": key}
        url = urlsplit(self._client.generate_presigned_url("get_object", target))._replace(query="").geturl()
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
            name = f"{url} {status.st_size} {status.st_mtime_ns}"  # a changed file or store starts anew
            progress = self._progress.setdefault(name, _FileProgress())
            try:
                if not progress.is_complete:
                    self._send(file.fileno(), status.st_size, target, progress)
                    progress.is_complete = True
            except ClientError as error:
                if error.response["Error"].get("Code") in ("NoSuchUpload", "InvalidPart"):
                    del self._progress[name]  # the store has dropped the chunks
                raise
            finally:
                self._save()
        return RecordedObject(key, url, status.st_size)

    def _send(self, descriptor: int, size: int, target: dict[str, str], progress: _FileProgress) -> None:
        client, headers = self._client, self._headers(target["Key"])
        chunk_bytes = max(CHUNK_BYTES, math.ceil(size / MAX_CHUNKS))
        if size <= chunk_bytes:
            client.put_object(**target, **headers, **_body(os.pread(descriptor, size, 0)))
            return
        progress.upload_id = progress.upload_id or client.create_multipart_upload(**target, **headers)["UploadId"]
        upload = target | {"UploadId": progress.upload_id}
        while chunk := os.pread(descriptor, chunk_bytes, len(progress.etags) * chunk_bytes):
            self._save()
            progress.etags.append(
                client.upload_part(**upload, PartNumber=len(progress.etags) + 1, **_body(chunk))["ETag"]
            )
        parts = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(progress.etags, 1)]
        client.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    def _headers(self, key: str) -> dict[str, Any]:
        headers = {
            "ContentType": CONTENT_TYPES.get(Path(key).suffix),
            "ContentDisposition": self._store.content_disposition,
            "Metadata": self._store.metadata,
            "Tagging": self._store.tagging,
        }
        return {name: value for name, value in headers.items() if value}

    def _save(self) -> None:
        with suppress(OSError):  # a full disk must not prevent the upload that would free it
            write_atomically(self._path, msgspec.json.encode(self._progress))


def _body(data: bytes) -> dict[str, Any]:
    return {"Body": data, "ContentMD5": base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()}


def _create_client(store: S3Store) -> Any:
    from botocore.config import Config
    from botocore.session import Session

    config = Config(
        s3={"addressing_style": "path" if store.force_path_style else "virtual"},
        signature_version="s3v4",
        connect_timeout=5,
        retries={"mode": "standard", "total_max_attempts": 2},  # the node repeats the job, and reports the failure
        request_checksum_calculation="when_required",  # many compatible stores know only Content-MD5
        ignore_configured_endpoint_urls=True,
    )
    return Session().create_client(
        "s3",
        region_name=store.region or "us-east-1",
        endpoint_url=store.endpoint or None,
        aws_access_key_id=store.access_key or None,
        aws_secret_access_key=store.secret or None,
        aws_session_token=store.session_token or None,
        verify=os.environ.get("SSL_CERT_FILE"),
        config=config,
    )


def run_job(job: UploadJob) -> UploadResult:
    """Upload the files of a job until one fails."""
    from botocore.exceptions import BotoCoreError, ClientError

    result = UploadResult()
    try:
        with Path(job.folder, ".upload.lock").open("a+b") as lock:
            with suppress(OSError):  # some network file systems have no locks
                fcntl.flock(lock, fcntl.LOCK_EX)  # the uploader of a crashed node may still run
            uploader = Uploader(job)
            for path, key in job.files.items():
                result.objects.append(uploader.upload(Path(path), key))
    except ClientError as error:
        code = str(error.response["Error"].get("Code", "an error"))  # the store's message may quote the access key
        result.error, result.is_refused = f"the store has answered {code[:60]}", code in REFUSALS
    except (BotoCoreError, OSError, ValueError) as error:
        result.error = str(error)
    for secret in filter(None, (job.store.session_token, job.store.secret, job.store.access_key)):
        result.error = result.error.replace(secret, "…")
    return result


if __name__ == "__main__":
    sys.stdout.buffer.write(msgspec.json.encode(run_job(msgspec.json.decode(sys.stdin.buffer.read(), type=UploadJob))))
