"""Every kind of client notices of each failure what harness/histories/failure_table.py says, and the call recovers."""

import asyncio
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest
import trustme

from harness.browsers.browser import chromium_path
from harness.histories.failure_table import (
    BLOCKED,
    DRAIN,
    HOME,
    KILL,
    MEDIA,
    OUTCOMES,
    OWNER,
    POWER_LOSS,
    ROWS,
    STALL,
    UNNOTICED,
)
from harness.histories.mixed_call import CLIENT_HOST, FIRST_HOSTS, install_clients, mixed_call
from harness.networks.host_network import needs_hosts
from harness.services.tls import trusting
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

pytestmark = [
    needs_hosts(),
    pytest.mark.timeout(1200),  # the first run installs the SDKs
    pytest.mark.default_timeouts,
]
needs_chromium = pytest.mark.skipif(chromium_path() is None, reason="needs Chromium: apt-get install chromium")

IN_LONG_CALL = {((MEDIA,), BLOCKED), ((HOME,), KILL)}
"""Cases that also occur in the call that outlasts its first token, which has to wait anyway."""
ONE_OF_EACH_ROW = {(row.roles, row.failures[index % len(row.failures)]) for index, row in enumerate(ROWS)}
"""One case of each row. Rows with several failures contribute different ones."""
PARTS_OF_OTHER_CASES = {((OWNER,), POWER_LOSS), ((OWNER,), DRAIN)}
"""Cases whose failure also strikes the owner in a case of CI, in which that node has further roles."""
OF_OTHER_ROLES = {((OWNER,), KILL), ((HOME,), STALL), ((MEDIA,), STALL)}
"""Cases whose failure strikes a node with another role in CI."""
IN_CI = ONE_OF_EACH_ROW - IN_LONG_CALL - PARTS_OF_OTHER_CASES - OF_OTHER_ROLES
CASES = [
    pytest.param(
        roles,
        failure,
        id=f"{failure} of {'+'.join(roles)}".replace(" ", "_"),
        marks=() if (roles, failure) in IN_CI else pytest.mark.soak,
    )
    for roles, failure in OUTCOMES
]


@pytest.mark.parametrize(("roles", "failure"), CASES)
async def test_clients_notice_what_the_table_says(tmp_path: Path, roles: tuple[str, ...], failure: str) -> None:
    async with mixed_call(tmp_path, roles, blocked_roles=roles if failure == BLOCKED else ()) as (call, node):
        await call.fail(node, failure)
        await call.assert_outcomes(OUTCOMES[roles, failure])
        if failure == STALL:
            await call.bring_back(node)
            await call.assert_outcomes(UNNOTICED)


async def test_clients_outlast_their_first_token_and_certificate_and_can_still_resume(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority, file, ttl = trustme.CA(), tmp_path / "gateway.pem", TIMEOUT_SECONDS / 2
    authority.cert_pem.write_to_path(tmp_path / "authority.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "authority.pem"))

    def issue(expiry: float) -> None:
        names = ("127.0.0.1", *(f"10.77.0.{host}" for host in range(1, CLIENT_HOST)))
        issued = authority.issue_cert(*names, not_after=datetime.fromtimestamp(expiry, UTC))
        issued.private_key_and_cert_chain_pem.write_to_path(file)

    install_clients()  # so that the first certificate has to last only for the start of the call
    issue(expiry := time.time() + 1.5 * ttl)
    settings = (f"gateway.tls_certificate={file}", f"gateway.tls_key={file}", "auth.leeway_seconds=0")
    tls = trusting(authority)
    async with mixed_call(tmp_path, [HOME], *settings, blocked_roles=[MEDIA], tls=tls, ttl=ttl) as (call, home):
        issue(expiry + 86_400)
        # The nodes find the new certificate by themselves.
        await wait_until(lambda: all(node.running.logged("settings reloaded") for node in call.cluster.alive), pause=1)
        expiry = max(expiry, time.time() + ttl)
        await call.fail(call.cluster.nodes[FIRST_HOSTS[MEDIA]], BLOCKED)
        await call.assert_outcomes(OUTCOMES[(MEDIA,), BLOCKED])
        await wait_until(lambda: time.time() > expiry, seconds=4 * ttl, pause=1)
        await call.assert_outcomes(UNNOTICED)
        await call.fail(home, KILL)
        await call.assert_outcomes(OUTCOMES[(HOME,), KILL])


@pytest.mark.soak
@needs_chromium
async def test_livekit_client_in_a_browser_keeps_its_session_when_the_owner_loses_power(tmp_path: Path) -> None:
    async with mixed_call(tmp_path, [OWNER]) as (call, owner):
        await call.add_browser()
        await call.fail(owner, POWER_LOSS)
        await call.assert_outcomes(OUTCOMES[(OWNER,), POWER_LOSS])


@pytest.mark.soak
@needs_chromium
async def test_all_clients_have_media_again_after_each_step_of_a_rolling_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # All nodes share the processor, so the idle one in the other region could answer before the near one, which takes the room.
    monkeypatch.setattr("palaver.client.reconnector.STAGGER_SECONDS", 5.0)
    async with mixed_call(tmp_path, [OWNER, HOME, MEDIA]) as (call, _):
        await asyncio.to_thread(call.cluster.start_all, [2])
        await call.add_browser()
        near = call.cluster.nodes[2].running.url
        await wait_until(lambda: near in call.otto._session._nodes._cluster, "a heartbeat tells otto of the new node")
        for host in (1, 2):
            node = call.cluster.nodes[host]
            await call.fail(node, DRAIN)
            await call.assert_outcomes(OUTCOMES[(OWNER, HOME, MEDIA), DRAIN])
            await call.bring_back(node)
