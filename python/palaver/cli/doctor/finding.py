"""Result type of the checks of `palaver doctor`."""

import ssl

from msgspec import Struct

from palaver.settings.addresses import can_bind
from palaver.settings.remarks import NO_STUN_SERVER


class Finding(Struct, frozen=True):
    """Error or warning that `palaver doctor` prints."""

    message: str
    """Cause and solution in one sentence, without secrets."""
    is_wrong: bool = True
    """True for an error, which affects clients now or later. False for a warning."""


def warning(message: str) -> Finding:
    """Return a finding that does not make `palaver doctor` fail, because the condition may be intended."""
    return Finding(message, is_wrong=False)


def judge_probe(message: str, address: str, error: Exception) -> Finding:
    """Return a failed probe of the node's own service as an error, or as a warning if only this machine may be affected.

    `address` is the IP address that was probed, or empty if the name has none or a proxy was used.
    """
    if not address or can_bind(address) or isinstance(error, ssl.SSLError | ValueError):  # these two need an answer
        return Finding(message)
    return warning(
        f"{message}. Or only this machine is affected: it does not have {address}, and NAT without hairpinning passes "
        "nothing from inside to its public address, so try from another network"
    )


def judge_remark(remark: str) -> Finding:
    """Return a remark about the settings as an error, or as a warning if it may not concern this node's clients."""
    return Finding(remark, is_wrong=remark != NO_STUN_SERVER)
