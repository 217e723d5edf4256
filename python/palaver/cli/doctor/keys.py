"""Check of the key sets in auth.jwks. Problems with auth.keys are reported by the validation of the settings."""

import asyncio
from urllib.parse import urlsplit

from msgspec.structs import replace

from palaver.base.net.outgoing import proxy_for
from palaver.base.tasks import resolve_host
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding
from palaver.settings import AuthSettings
from palaver.settings.addresses import redacted_source


async def check(target: CheckTarget) -> list[Finding]:
    auth, running = target.settings.auth, target.running
    if running is not None:  # its health issues name unusable key sets
        return []
    reasons = await asyncio.gather(
        *(_key_set_error(replace(auth, jwks=(source,)), target.timeout) for source in auth.jwks)
    )
    return [
        Finding(
            f"auth.jwks: {redacted_source(source)} cannot be used: {reason}; participants with tokens of that issuer "
            "are refused: correct the file name or URL, make the source reachable from this machine, or have the "
            "issuer publish another key"
        )
        for source, reason in zip(auth.jwks, reasons, strict=True)
        if reason
    ]


async def _key_set_error(auth: AuthSettings, seconds: float) -> str:
    """Load the one JSON Web Key Set in `auth.jwks`, and return why it is unusable, or an empty string."""
    from palaver.http import KeySets  # imported here, because this takes 0.1 s and is rarely needed

    url = urlsplit(auth.jwks[0])
    sets = KeySets(auth)
    try:
        async with asyncio.timeout(seconds):
            if url.hostname and proxy_for(auth.jwks[0]) is None:
                # Checked first, because KeySets would wait for a slow name server.
                await resolve_host(url.hostname, 443)
            await sets.refresh()
    except OSError as error:  # includes TimeoutError
        return error.strerror or str(error) or f"no answer within {seconds:g} s"
    return "".join([*sets.read_failures.values(), *sets.unusable])
