"""The link of `palaver invite` leads to the meeting page, and `palaver doctor` reports a link that does not."""

import asyncio

import aiohttp
import pytest
import trustme
from aiohttp import web
from aiohttp.test_utils import TestServer

from harness.processes.node import running_node
from harness.services.tls import certificate, trusting
from palaver.cli.doctor import meeting_page
from palaver.cli.doctor.check_target import CheckTarget, RunningNode
from palaver.cli.invite import find_meeting_page
from palaver.cli.local_node import LocalNodeClient
from palaver.node.report import node_report
from palaver.settings import GatewaySettings, HttpSettings, Settings

ADMIN = "a token for the admin API, of 32 bytes"
NODE = {"http": {"demo": True, "admin_token": ADMIN}, "media": {"embedded": False}}


async def check_link(node, directory):
    running = RunningNode(node_report(node.node._parts), LocalNodeClient(node.http, ADMIN).get, node.http)
    return await meeting_page.check(CheckTarget(node.settings, directory, running))


async def test_link_of_a_gateway_with_tls_has_the_name_in_its_certificate(tmp_path):
    authority = trustme.CA()
    async with running_node(gateway=certificate(tmp_path, authority, "localhost"), **NODE) as node:
        page = await asyncio.to_thread(find_meeting_page, LocalNodeClient(node.http, ADMIN))
        assert page == f"https://localhost:{node.node.gateway.address[1]}/"
        async with aiohttp.request("GET", page, headers={"Accept": "text/html"}, ssl=trusting(authority)) as response:
            assert "demo-bundle.js" in await response.text()
        assert await check_link(node, tmp_path) == []


async def test_doctor_reports_a_proxy_that_hides_the_page_or_publishes_the_metrics(tmp_path):
    async def forward(request):
        if upstream is None:
            raise web.HTTPNotFound
        async with aiohttp.request("GET", upstream + request.path, headers=headers or request.headers) as response:
            return web.Response(status=response.status, body=await response.read())

    application = web.Application()
    application.router.add_get("/{path:.*}", forward)
    async with (
        TestServer(application) as proxy,
        running_node(gateway={"url": f"ws://127.0.0.1:{proxy.port}/v1"}, **NODE) as node,
    ):
        upstream = headers = None
        (finding,) = await check_link(node, tmp_path)
        assert finding.is_wrong
        assert f"http://127.0.0.1:{proxy.port}/, which answers 404 without the meeting page" in finding.message
        upstream = node.http
        (finding,) = await check_link(node, tmp_path)
        assert finding.message.startswith(f"anybody can read http://127.0.0.1:{proxy.port}/metrics")
        upstream = f"http://127.0.0.1:{node.node.gateway.address[1]}"
        assert await check_link(node, tmp_path) == []
        assert not node.node.gateway.table.refusal_log.recent_warnings()
        headers = {"Accept": "text/html"}
        (finding,) = await check_link(node, tmp_path)
        assert finding.is_wrong
        assert "config.json does not send the meeting page to the address that it came from" in finding.message


@pytest.mark.parametrize(
    ("http", "gateway_certificate", "is_reported"),
    [
        (HttpSettings(), "", False),
        (HttpSettings(host="10.0.0.11"), "", False),
        (HttpSettings(host="0.0.0.0"), "", True),
        (HttpSettings(host="192.0.0.9"), "", True),
        (HttpSettings(host="::", demo=True, tls_certificate="site.pem"), "", False),
        (HttpSettings(host="::", demo=True, tls_certificate="site.pem"), "site.pem", True),
    ],
)
def test_doctor_warns_of_a_side_port_that_is_public_without_need(monkeypatch, http, gateway_certificate, is_reported):
    monkeypatch.setattr(meeting_page, "host_addresses", lambda: ("10.0.0.11", "192.0.0.9"))  # global by RFC 7723
    settings = Settings(http=http, gateway=GatewaySettings(tls_certificate=gateway_certificate))
    assert bool(list(meeting_page.check_side_port_address(settings))) == is_reported
