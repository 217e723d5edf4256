"""Upload of a recording's files to S3 or a compatible store, in chunks. A further run continues an interrupted one.

    python -m palaver.recording.upload < job.json

A node runs this module as a process, and repeats the run after a failure. The `UploadJob` comes on standard input, because other
users can read a command line. The `UploadResult` goes to standard output. A job can also probe a store, or delete objects.
"""

import base64
import fcntl
import hashlib
import math
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote, urlsplit

import msgspec
from msgspec import Struct

from palaver.base.storage.files import write_atomically
from palaver.base.storage.media_files import open_private
from palaver.base.storage.unreadable import set_aside_if_damaged
from palaver.protocol.mixes import IMAGE_SUFFIX, RecordedObject
from palaver.protocol.object_store import S3Store
from palaver.recording import store_errors

PROGRESS_FILE: Final = ".upload.json"
"""File with an entry for each upload that has begun. The entries continue an upload, and identify its object for a deletion."""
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
    IMAGE_SUFFIX: "image/jpeg",
}
IMAGES_PER_SAVE: Final = 100
"""Number of uploaded images after which the progress is stored. Each write has the entries of all files."""
RESPONSE_SECONDS: Final = 60.0
"""Timeout for each response during an upload, in seconds."""
PROBE_SECONDS: Final = 5.0
"""Timeout for each response during a probe, in seconds."""
PROBE_SUFFIX: Final = "_palaver-probe"
"""End of a probe's key. The underscore keeps a store that expects the bucket in the path from creating a bucket."""
CLOCK_TOLERANCE_SECONDS: Final = 2.0
"""Difference between the clocks of node and store up to which an object's date identifies it, in seconds."""

CONDITION_STATUSES: Final = (409, 412, 501)
"""HTTP statuses of a write with If-None-Match whose key is being written, or is taken, or whose store lacks the condition."""


class UploadedObject(Struct, frozen=True):
    """Object that a node may have written, with what tells it from another object under the same key."""

    url: str
    bytes: int | None
    etag: str = ""
    """Tag from the store's confirmation. Without a tag, the size and the date identify the object."""
    period: tuple[float, float] | None = None
    """Times between which the object was written, in seconds since the Unix epoch. None if only one recording has the key."""
    upload_id: str = ""
    """Id of an unfinished multipart upload."""


class UploadJob(Struct):
    store: S3Store
    folder: str
    """Folder of the recording, which keeps the progress."""
    files: dict[str, str]
    """Key of each object, by the path of its file."""
    is_configured: bool = False
    """Whether the store is that of the settings, whose names the messages then use."""
    probe_key: str | None = None
    """Key for which the job only checks that the store would accept an object. None for an upload."""
    fallback_keys: dict[str, str] = {}
    """Key to use if the first key is taken, by the path of each file that must not replace an object."""
    unwanted: list[UploadedObject] = []
    """Objects that the job deletes instead of uploading. It skips those of other stores."""


class UploadResult(Struct):
    objects: list[RecordedObject] = []
    """Objects that the store has confirmed, in the order of the job's files."""
    error: str = ""
    is_refused: bool = False
    """Whether the store has refused the bucket, the credentials, a key or an option."""
    concerns_file: bool = False
    """Whether the error says nothing about other uploads to the store."""
    code: str = ""
    """Error code of the store, if any."""
    deletions: dict[str, str] = {}
    """Outcome for each unwanted object that the job has dealt with, by URL: why the object remains, or an empty string."""


class _FileProgress(Struct):
    upload_id: str = ""
    etags: list[str] = []
    """Tags of the confirmed chunks. They are stored, because credentials that may only write cannot list them."""
    is_complete: bool = False
    is_taken: bool = False
    """Whether the store has rejected the condition that the key is free."""
    etag: str = ""
    """Tag of the complete object. Releases up to 0.8 store none."""


def read_progress(folder: Path) -> dict[str, _FileProgress]:
    """Return the progress of a recording's uploads. A damaged file is set aside, so the uploads start anew. Raise OSError."""
    decode = msgspec.json.Decoder(dict[str, _FileProgress]).decode
    set_aside_if_damaged(folder / PROGRESS_FILE, decode)
    with suppress(FileNotFoundError):
        return decode((folder / PROGRESS_FILE).read_bytes())
    return {}


def begun_uploads(folder: Path, until: float) -> list[UploadedObject]:
    """Return the objects that a recording's uploads may have written before the time `until`. Raise OSError."""
    objects = []
    for name, progress in read_progress(folder).items():
        url, size, modified_ns = name.rsplit(" ", 2)
        if not progress.is_taken:
            upload_id = "" if progress.is_complete else progress.upload_id
            objects.append(UploadedObject(url, int(size), progress.etag, (int(modified_ns) / 1e9, until), upload_id))
    return objects


class Uploader:
    """One attempt at a job. Only one may run for a folder at a time."""

    def __init__(self, job: UploadJob, client: Any) -> None:
        self._store, self._client = job.store, client
        self._path = Path(job.folder, PROGRESS_FILE)
        self._progress = read_progress(Path(job.folder))

    def upload(self, path: Path, key: str, fallback_key: str = "") -> RecordedObject:
        """Upload what the store lacks of a file. Raise OSError, or an exception of botocore.

        With `fallback_key`, no object under `key` is replaced. Credentials that may only write cannot tell whose object that
        is, so a repetition after a lost response leaves a copy under each key.
        """
        from botocore.exceptions import ClientError

        target = {"Bucket": self._store.bucket, "Key": key}
        url = _url_of(self._client, target)
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
            name = f"{url} {status.st_size} {status.st_mtime_ns}"  # a changed file or store starts anew
            progress = self._progress.setdefault(name, _FileProgress())
            if progress.is_complete:
                return RecordedObject(key, url, status.st_size)
            try:
                if not (fallback_key and progress.is_taken):
                    condition = {"IfNoneMatch": "*"} if fallback_key else {}
                    if path.suffix != IMAGE_SUFFIX:
                        self.save()  # a deletion must find the object even if this process is killed
                    progress.etag = self._send(file.fileno(), status.st_size, target, condition, progress)
                    progress.is_complete = True
            except ClientError as error:
                code, http_status = _status_of(error)
                if code in ("NoSuchUpload", "InvalidPart"):
                    del self._progress[name]  # the store has dropped the chunks
                if not (fallback_key and http_status in CONDITION_STATUSES):
                    raise
                progress.is_taken = True
                if progress.upload_id:
                    with suppress(ClientError):  # without this permission, the bucket's rules expire the chunks
                        self._client.abort_multipart_upload(**target, UploadId=progress.upload_id)
            finally:
                if not (progress.is_complete and path.suffix == IMAGE_SUFFIX and len(self._progress) % IMAGES_PER_SAVE):
                    self.save()
        return RecordedObject(key, url, status.st_size) if progress.is_complete else self.upload(path, fallback_key)

    def _send(
        self, descriptor: int, size: int, target: dict[str, str], condition: dict[str, str], progress: _FileProgress
    ) -> str:
        """Write an object, and return its tag."""
        client, headers = self._client, _headers(self._store, target["Key"])
        chunk_bytes = max(CHUNK_BYTES, math.ceil(size / MAX_CHUNKS))
        if size <= chunk_bytes:
            body = _body(os.pread(descriptor, size, 0))
            return str(client.put_object(**target, **headers, **condition, **body).get("ETag", ""))
        progress.upload_id = progress.upload_id or client.create_multipart_upload(**target, **headers)["UploadId"]
        upload = target | {"UploadId": progress.upload_id}
        while chunk := os.pread(descriptor, chunk_bytes, len(progress.etags) * chunk_bytes):
            self.save()
            progress.etags.append(
                client.upload_part(**upload, PartNumber=len(progress.etags) + 1, **_body(chunk))["ETag"]
            )
        parts = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(progress.etags, 1)]
        reply = client.complete_multipart_upload(**upload, **condition, MultipartUpload={"Parts": parts})
        return str(reply.get("ETag", ""))

    def save(self) -> None:
        with suppress(OSError):  # a full disk must not prevent the upload that would free it
            write_atomically(self._path, msgspec.json.encode(self._progress))


def _url_of(client: Any, target: dict[str, str]) -> str:
    return str(urlsplit(client.generate_presigned_url("get_object", target))._replace(query="").geturl())


def _body(data: bytes) -> dict[str, Any]:
    return {"Body": data, "ContentMD5": base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()}


def _headers(store: S3Store, key: str) -> dict[str, Any]:
    headers = {
        "ContentType": CONTENT_TYPES.get(Path(key).suffix),
        "ContentDisposition": store.content_disposition,
        "Metadata": store.metadata,
        "Tagging": store.tagging,
    }
    return {name: value for name, value in headers.items() if value}


def _status_of(error: Any) -> tuple[str, int]:
    """Return the error code and the HTTP status of a ClientError. The store's message may quote the access key."""
    code = error.response.get("Error", {}).get("Code") or ""
    return str(code), error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)


def _probe(client: Any, store: S3Store, key: str) -> None:
    """Raise an exception of botocore if a store would not accept an object under a key. Leave no object behind.

    The recording's own key is the second choice, because a store that ignores checksums would show a wrong object there.
    """
    from botocore.exceptions import ClientError

    try:
        _write_nothing(client, store.bucket, key + PROBE_SUFFIX, _headers(store, key))
    except ClientError as error:
        code, _ = _status_of(error)
        if code == "KeyTooLongError":  # the suffix may be the cause
            return
        if code != "AccessDenied" or not key or key.endswith("/"):
            raise
        try:  # the credentials may allow only this key
            _write_nothing(client, store.bucket, key, _headers(store, key) | {"IfNoneMatch": "*"})
        except ClientError as second:
            if _status_of(second)[1] not in CONDITION_STATUSES:
                raise


def _write_nothing(client: Any, bucket: str, key: str, headers: dict[str, Any]) -> None:
    """Write with a wrong checksum, so that the store checks the request and discards the body. Raise other errors."""
    from botocore.exceptions import ClientError

    try:
        client.put_object(Bucket=bucket, Key=key, **headers, **_body(b"other") | {"Body": b"probe"})
    except ClientError as error:
        code, status = _status_of(error)
        # Stores differ in their code for a wrong checksum.
        if status != 400 or code.isdecimal() or store_errors.is_refusal(code, status):
            raise
        try:  # MinIO checks the checksum before the bucket
            client.head_bucket(Bucket=bucket)
        except ClientError as head_error:
            if _status_of(head_error)[1] == 404:  # credentials that may only write get 403
                head_error.response["Error"]["Code"] = "NoSuchBucket"  # a response to HEAD has no body with a code
                raise
    else:
        with suppress(ClientError):
            client.delete_object(Bucket=bucket, Key=key)


def _delete_objects(client: Any, job: UploadJob, outcomes: dict[str, str]) -> None:
    """Delete the unwanted objects that are in the job's bucket, and note each outcome. Raise an exception of botocore."""
    bucket_url = _url_of(client, {"Bucket": job.store.bucket, "Key": "x"}).removesuffix("x")
    versions: dict[str, list[UploadedObject]] = {}
    for unwanted in job.unwanted:
        if unwanted.url.startswith(bucket_url):
            versions.setdefault(unwanted.url, []).append(unwanted)
    for url, uploads in versions.items():
        outcomes[url] = _delete(client, {"Bucket": job.store.bucket, "Key": unquote(url[len(bucket_url) :])}, uploads)


def _delete(client: Any, target: dict[str, str], uploads: list[UploadedObject]) -> str:
    """Delete the object under a key if it stems from one of `uploads`. Return why media remain, or an empty string."""
    from botocore.exceptions import ClientError

    for upload_id in filter(None, (upload.upload_id for upload in uploads)):
        with suppress(ClientError):  # without this permission, the bucket's rules expire the chunks
            client.abort_multipart_upload(**target, UploadId=upload_id)
    if (head := _head(client, target)) is None:
        return ""
    version = head.get("VersionId", "null")
    verdicts = [_is_same(upload, head) for upload in uploads]
    if not any(verdicts):
        if None in verdicts:
            return "the object may belong to another recording with the same key"
        return "" if version == "null" else "a later object has the key, and the bucket keeps earlier versions"
    client.delete_object(**target)  # the delete marker keeps an earlier version from becoming the current one
    if version != "null":
        try:
            client.delete_object(**target, VersionId=version)
        except ClientError as error:
            if not store_errors.is_refusal(*_status_of(error)):
                raise
            return f"the bucket keeps the version {version}; allow s3:DeleteObjectVersion"
    return ""


def _head(client: Any, target: dict[str, str]) -> dict[str, Any] | None:
    """Return the headers of an object, or None if the store says that the key is free."""
    from botocore.exceptions import ClientError

    try:
        return dict(client.head_object(**target))
    except ClientError:
        try:  # a response to HEAD has no body with a code, and a proxy's 404 must not pass for a deleted object
            client.get_object(**target, Range="bytes=0-0")
        except ClientError as error:
            if _status_of(error)[0] == "NoSuchKey":
                return None
            raise
        raise


def _is_same(upload: UploadedObject, head: dict[str, Any]) -> bool | None:
    """Return whether the headers of an object are those of an upload, or None if that is uncertain."""
    if upload.period is None:
        return True
    if upload.etag and head.get("ETag"):
        return bool(upload.etag.strip('"') == head["ETag"].strip('"'))
    if upload.bytes not in (None, head["ContentLength"]):
        return False
    start, end = upload.period
    written = head["LastModified"].timestamp()
    return start - CLOCK_TOLERANCE_SECONDS <= written <= end + CLOCK_TOLERANCE_SECONDS or None


def run_job(job: UploadJob, probe_seconds: float = PROBE_SECONDS) -> UploadResult:
    """Upload the files of a job until one fails, or delete its unwanted objects, or probe its store."""
    from botocore.exceptions import BotoCoreError, ClientError

    from palaver.recording.store_client import NoResponse, create_client

    result, client = UploadResult(), None
    try:
        if job.probe_key is not None:
            _probe(create_client(job.store, probe_seconds, attempts=1), job.store, job.probe_key)
            return result
        client = create_client(job.store, RESPONSE_SECONDS, attempts=2)  # the node repeats the job, and reports
        if job.unwanted:
            _delete_objects(client, job, result.deletions)
            return result
        with open(Path(job.folder, ".upload.lock"), "a+b", opener=open_private) as lock:
            with suppress(OSError):  # some network file systems have no locks
                fcntl.flock(lock, fcntl.LOCK_EX)  # the uploader of a crashed node may still run
            uploader = Uploader(job, client)
            for path, key in job.files.items():
                result.objects.append(uploader.upload(Path(path), key, job.fallback_keys.get(path, "")))
            uploader.save()
    except ClientError as error:
        code, status = _status_of(error)
        actions = store_errors.DELETION_ACTIONS if job.unwanted else store_errors.UPLOAD_ACTIONS
        result.error = store_errors.explain_response(code, status, job.store, job.is_configured, actions)
        result.code, result.is_refused = code[:60], store_errors.is_refusal(code, status)
        result.concerns_file = code in store_errors.FILE_ERRORS
    except NoResponse as error:
        result.error = store_errors.explain_no_response(str(error), job.store, job.is_configured)
    except (BotoCoreError, OSError, ValueError) as error:
        result.error, result.concerns_file = str(error), client is not None and isinstance(error, OSError)
    for secret in filter(None, (job.store.session_token, job.store.secret, job.store.access_key)):
        result.error = result.error.replace(secret, "…")
    return result


if __name__ == "__main__":
    sys.stdout.buffer.write(msgspec.json.encode(run_job(msgspec.json.decode(sys.stdin.buffer.read(), type=UploadJob))))
