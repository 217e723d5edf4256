"""Check whether the collector at tracing.endpoint accepts spans."""

import ssl
from http.client import HTTPException, InvalidURL
from typing import Final
from urllib.error import HTTPError
from urllib.request import Request

from palaver.base.net.outgoing import create_trust, split_credentials
from palaver.base.tasks import run_in_daemon_thread
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning
from palaver.errors import StartError
from palaver.observe.opentelemetry import require_library
from palaver.server import reach
from palaver.settings.addresses import redacted_url

MISSING_CREDENTIALS: Final = (401, 403)
"""HTTP statuses that the check tolerates, because only the node has the credentials (OTEL_EXPORTER_OTLP_HEADERS)."""


async def check(target: CheckTarget) -> list[Finding]:
    endpoint, running = target.settings.tracing.endpoint, target.running
    if not endpoint:
        return []
    if running is None:
        try:
            await run_in_daemon_thread(require_library)
        except StartError as error:
            return [Finding(str(error))]
    # This command lacks the credentials of a proxy that only the node has.
    reason = "" if target.has_other_proxies else await run_in_daemon_thread(_rejection_reason, endpoint, target.timeout)
    if not reason and running is not None:
        reason = running.report.away.get("tracing.endpoint", "")
    if not reason:
        return []
    return [
        warning(
            f"tracing.endpoint ({redacted_url(endpoint)}): {reason}, so there are no traces: start the collector, or correct the "
            "URL (usually with port 4318 and path /v1/traces)"
        )
    ]


def _rejection_reason(endpoint: str, timeout: float) -> str:
    """Post an empty batch of spans to the collector. Return why that failed, or an empty string.

    Which certificates a node trusts depends on its environment, so certificates are not verified here.
    """
    trust = create_trust()
    trust.check_hostname, trust.verify_mode = False, ssl.CERT_NONE
    try:
        url, authorization = split_credentials(endpoint)
        headers = {"Content-Type": "application/x-protobuf"} | (
            {"Authorization": authorization} if authorization else {}
        )
        reach(Request(url, b"", headers, method="POST"), timeout, trust).close()
    except ValueError, InvalidURL:
        return "the URL is invalid"
    except HTTPError as refused:
        refused.close()
        return "" if refused.code in MISSING_CREDENTIALS else f"the server answers spans with status {refused.code}"
    except HTTPException:
        return "the server does not speak HTTP"
    except OSError as error:
        reason = getattr(error, "reason", None) or error
        return f"the server does not answer ({getattr(reason, 'strerror', None) or reason})"
    return ""
