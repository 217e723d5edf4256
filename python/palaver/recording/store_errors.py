"""Meaning of the errors of S3 and compatible stores: whether a repetition can help, and what to correct."""

from typing import Final

from palaver.protocol.object_store import S3Store

UPLOAD_ACTIONS: Final = "s3:PutObject"
DELETION_ACTIONS: Final = "s3:GetObject, s3:DeleteObject and s3:ListBucket"

_CREDENTIALS: Final = "check {accessKey} and {secret}"
_PERMISSION: Final = "check {bucket}, and allow {actions} for the object's key to {accessKey}"
_BUCKET: Final = "create the bucket, or correct {bucket}"
_REGION: Final = "check {region}"
_OPTIONS: Final = "check {endpoint}, and leave out options that the store lacks, such as tagging"

REFUSALS: Final = {
    "AccessDenied": _PERMISSION,
    "AuthorizationHeaderMalformed": _REGION,
    "EntityTooLarge": "raise the store's limit for the size of objects",
    "ExpiredToken": "use a session token that outlasts the recording and its upload",
    "InvalidAccessKeyId": "check {accessKey}",
    "InvalidArgument": "check {accessKey} and the options of the upload",
    "InvalidBucketName": _BUCKET,
    "InvalidRegionName": _REGION,
    "InvalidTag": "correct tagging",
    "InvalidToken": "check the session token",
    "KeyTooLongError": "shorten the object's key",
    "MetadataTooLarge": "shorten metadata",
    "NoSuchBucket": _BUCKET,
    "PermanentRedirect": _REGION,
    "SignatureDoesNotMatch": "check {secret}",
}
"""Advice by the error code, for errors that a repetition of the same request would get again."""
REFUSAL_STATUSES: Final = {401: _CREDENTIALS, 405: _OPTIONS, 501: _OPTIONS}
"""Advice by the HTTP status, for refusals with other codes. Proxies also answer 403 and 404 while their store is away."""
FILE_ERRORS: Final = frozenset(
    {"EntityTooLarge", "InvalidPart", "InvalidTag", "KeyTooLongError", "MetadataTooLarge", "NoSuchUpload"}
)
"""Error codes that say nothing about other uploads to the same store."""
_PASSING_ERRORS: Final = {
    "RequestTimeTooSkewed": "correct the clock of the node or the store",
    "403": f"{_CREDENTIALS}, and the rules of any proxy",
    "404": "check {endpoint} and {bucket}",
    "407": "check the proxy's credentials in HTTP_PROXY",
}
"""Advice by the error code. botocore uses the status as the code of a response that is not from S3."""

_REQUEST_NAMES: Final = {
    name: f"s3.{name}" for name in ("accessKey", "secret", "bucket", "region", "endpoint", "forcePathStyle")
}
_SETTING_NAMES: Final = {name: f"recording.s3_{name}" for name in ("secret", "bucket", "region", "endpoint")} | {
    "accessKey": "recording.s3_access_key",
    "forcePathStyle": "recording.s3_path_style",
}


def is_refusal(code: str, status: int) -> bool:
    """Return whether a repetition of a request would get the same error."""
    return code in REFUSALS or status in REFUSAL_STATUSES


def explain_response(code: str, status: int, store: S3Store, is_configured: bool, actions: str = UPLOAD_ACTIONS) -> str:
    """Return the message for an error response. `is_configured` selects the names of settings over those of a request."""
    advice = REFUSALS.get(code) or REFUSAL_STATUSES.get(status) or _PASSING_ERRORS.get(code, "")
    answer = f"status {status}" if code in ("", str(status)) else f"{code[:60]} ({status})"
    # A store that expects the bucket in the path takes the start of the key for the bucket.
    may_need_path = advice in (_BUCKET, _PERMISSION) or status in (404, 405)
    advice = advice.replace("{actions}", actions)
    return f"the store has answered {answer}{_advise(advice, may_need_path, store, is_configured)}"


def explain_no_response(reason: str, store: S3Store, is_configured: bool) -> str:
    """Return the message for a request without a response. `reason` comes from `explain_failure`."""
    concerns_name = reason.startswith(("the name cannot", "the certificate is invalid", "Tunnel connection failed"))
    advice = "check {endpoint}" if concerns_name and store.endpoint else ""
    return f"the store does not answer: {reason}{_advise(advice, concerns_name, store, is_configured)}"


def _advise(advice: str, may_need_path: bool, store: S3Store, is_configured: bool) -> str:
    steps = [advice] if advice else []
    if may_need_path and store.endpoint and not store.force_path_style:
        steps.append("set {forcePathStyle} to true unless the store has a host name for each bucket")
    return "".join(f"; {step}" for step in steps).format_map(_SETTING_NAMES if is_configured else _REQUEST_NAMES)
