"""Description of a bucket in S3 or a compatible store, to which a recording is uploaded."""

from typing import Annotated, Final

from msgspec import Meta

from palaver.protocol.types import Result
from palaver.settings.groups import S3_BUCKET_PATTERN, S3_REGION_PATTERN, RecordingSettings

AWS: Final = "aws"
"""Entry of `recording.s3_allowed_endpoints` that stands for Amazon's own endpoints."""
MAX_KEY_BYTES: Final = 1024
"""Maximum length of an object's key in S3, in bytes of UTF-8."""
PART_SUFFIX_BYTES: Final = len("-part1000-9f3a61c0")
"""Space that a key must leave for the number and the id of a later part of its recording."""

HeaderName = Annotated[str, Meta(pattern="^[A-Za-z0-9_.-]+\\Z", max_length=128)]
HeaderValue = Annotated[str, Meta(pattern="^[ -~]*\\Z", max_length=4096)]


class S3Store(Result, forbid_unknown_fields=True):
    """Bucket and credentials for the upload of a recording. No reply, event or log contains the credentials."""

    bucket: Annotated[str, Meta(min_length=1, pattern=S3_BUCKET_PATTERN)]
    endpoint: Annotated[HeaderValue, Meta(description="URL of the store. Empty: Amazon S3.")] = ""
    region: Annotated[str, Meta(pattern=S3_REGION_PATTERN)] = ""
    access_key: HeaderValue = ""
    secret: HeaderValue = ""
    session_token: HeaderValue = ""
    force_path_style: Annotated[bool, Meta(description="Put the bucket into the path instead of the host name.")] = (
        False
    )
    metadata: Annotated[dict[HeaderName, HeaderValue], Meta(max_length=32)] = {}
    tagging: Annotated[HeaderValue, Meta(description="Tags of the objects, encoded like the query of a URL.")] = ""
    content_disposition: HeaderValue = ""

    def __repr__(self) -> str:
        return f"S3Store({self.bucket!r})"


def configured_store(settings: RecordingSettings) -> S3Store | None:
    """Return the store that the operator has set for all recordings, if any."""
    if not settings.s3_bucket:
        return None
    return S3Store(
        bucket=settings.s3_bucket,
        endpoint=settings.s3_endpoint,
        region=settings.s3_region,
        access_key=settings.s3_access_key,
        secret=settings.s3_secret,
        force_path_style=bool(settings.s3_endpoint) and settings.s3_path_style,
    )


def store_problem(store: S3Store, settings: RecordingSettings) -> str:
    """Return why a node must not upload to the store of a request, or an empty string if it may."""
    allowed = [*settings.s3_allowed_endpoints, *([settings.s3_endpoint] if settings.s3_bucket else [])]
    if _normal_endpoint(store.endpoint) not in map(_normal_endpoint, allowed):
        entry = "the endpoint" if store.endpoint else f'"{AWS}"'  # a URL may contain credentials
        return f"uploads to this store are not allowed: add {entry} to recording.s3_allowed_endpoints"
    if not (store.access_key and store.secret):  # the node's own role must not write where a request says
        return "an upload needs an access key and its secret; without s3 in the request, recording.s3_bucket is used"
    return ""


def key_problem(key: str) -> str:
    """Return why the parts of a recording cannot be uploaded under a key, or an empty string if they can."""
    if (size := len(key.encode())) + PART_SUFFIX_BYTES > MAX_KEY_BYTES:
        return (
            f"an object key would have {size} bytes, but S3 allows {MAX_KEY_BYTES}, "
            f"of which {PART_SUFFIX_BYTES} are reserved for the number of a part"
        )
    return ""


def _normal_endpoint(endpoint: str) -> str:
    return endpoint.rstrip("/").lower() or AWS
