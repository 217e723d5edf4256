"""Certificates and secrets that are replaced on disk while a node runs, without a signal."""

import asyncio
import ssl
import time
from contextlib import AbstractAsyncContextManager
from pathlib import Path

import pytest
import trustme

from harness.processes.node import RunningNode, running_node
from harness.services.tls import trusting
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.auth.tokens import mint
from palaver.client import connect
from palaver.node import reload as node_reload
from palaver.settings import Source, load
from palaver.settings.load import secret_files

pytestmark = pytest.mark.uvloop

OLD, NEW = "the-old-secret-of-more-than-32-bytes", "the-new-secret-of-more-than-32-bytes"
SETTINGS = """
[gateway]
port = 0
max_connections = 10
tls_certificate = "{secrets}/tls.crt"
tls_key = "{secrets}/tls.key"
[http]
port = 0
tls_certificate = "{secrets}/tls.crt"
tls_key = "{secrets}/tls.key"
[media]
embedded = false
"""


class Mounted:
    """A secret as Kubernetes mounts it: names lead through `..data` to a folder, which is exchanged as a whole."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._versions = 0
        directory.mkdir()

    def hold(self, **files: bytes) -> None:
        self._versions += 1
        version = self.directory / f"..{self._versions}"
        version.mkdir()
        for name, content in files.items():
            name = name.replace("__", ".")
            (version / name).write_bytes(content)
            if not (self.directory / name).is_symlink():
                (self.directory / name).symlink_to(f"..data/{name}")
        fresh = self.directory / "..data_tmp"
        fresh.symlink_to(version.name)
        fresh.rename(self.directory / "..data")


def pair(authority: trustme.CA) -> dict[str, bytes]:
    issued = authority.issue_cert("127.0.0.1")
    chain = b"".join(each.bytes() for each in issued.cert_chain_pems)
    return {"tls__crt": chain, "tls__key": issued.private_key_pem.bytes()}


@pytest.fixture
def secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Mounted:
    mounted = Mounted(tmp_path / "secrets")
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(mounted.directory))
    (tmp_path / "palaver.toml").write_text(SETTINGS.format(secrets=mounted.directory))
    return mounted


def serving(secrets: Mounted) -> AbstractAsyncContextManager[RunningNode]:
    file = secrets.directory.parent / "palaver.toml"
    environ = {"CREDENTIALS_DIRECTORY": str(secrets.directory)}
    source = Source(lambda: load(file, environ=environ), (file,), lambda: secret_files(file, environ, ()))
    return running_node(source(), source)


async def shown_to(node: RunningNode, trust: ssl.SSLContext) -> bool:
    """Whether both ports show a certificate that is trusted."""
    found = []
    for host, port in (node.node.gateway_address, node.node.http_address):
        try:
            _, writer = await asyncio.open_connection(host, port, ssl=trust)
        except ssl.SSLCertVerificationError:
            found.append(False)
        else:
            writer.close()
            found.append(True)
    return all(found)


async def test_node_reloads_secrets_that_kubernetes_has_replaced(
    secrets: Mounted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_reload, "CHECK_SECONDS", 0.05)
    old, new = trustme.CA(), trustme.CA()
    secrets.hold(auth__keys__prod=OLD.encode(), http__admin_token=OLD.encode(), **pair(old))
    async with serving(secrets) as node:
        serving_on = asyncio.create_task(node.node.run_until_stopped(heeds_signals=False))
        assert await shown_to(node, trusting(old))
        secrets.hold(auth__keys__prod=NEW.encode(), http__admin_token=NEW.encode(), **pair(new))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while not await shown_to(node, trusting(new)):
                pass
        token = mint("prod", NEW, identity="alice", now=time.time())
        url = node.url.replace("ws:", "wss:")
        async with connect(url, token, tls=trusting(new)) as alice:
            await alice.join("room")
        for admin, status in ((OLD, 401), (NEW, 200)):
            headers = {"Authorization": f"Bearer {admin}"}
            assert (await node.ask("/v1/node", headers=headers, trust=trusting(new))).status == status
        node.node.stop(at_once=True)
        await serving_on


async def test_node_keeps_its_old_tls_certificate_until_the_new_certificate_and_key_files_match(
    secrets: Mounted,
) -> None:
    """certbot replaces one file after the other."""
    old, new = trustme.CA(), trustme.CA()
    secrets.hold(auth__keys__prod=OLD.encode(), **pair(old))
    async with serving(secrets) as node:
        assert await node.node.reloader.needs_reload() is False
        fresh = pair(new)
        (secrets.directory / "tls.crt").write_bytes(fresh["tls__crt"])
        assert await node.node.reloader.needs_reload() is False
        assert "the key belongs to another certificate" in node.node.reloader.problem
        (secrets.directory / "tls.key").write_bytes(fresh["tls__key"])
        assert await node.node.reloader.needs_reload() is True
        assert node.node.reloader.problem == ""
        assert await node.node.reload()
        assert await shown_to(node, trusting(new))
        assert await node.node.reloader.needs_reload() is False, "it has them"


async def test_changed_settings_are_validated_but_applied_only_by_an_explicit_reload(secrets: Mounted) -> None:
    secrets.hold(auth__keys__prod=OLD.encode(), **pair(trustme.CA()))
    config = secrets.directory.parent / "palaver.toml"
    sound = config.read_text()
    async with serving(secrets) as node:
        reloading = node.node.reloader
        config.write_text(sound.replace("max_connections = 10", "max_connections = 20"))
        assert (await reloading.needs_reload(), reloading.problem) == (False, "")
        config.write_text(sound.replace("max_connections", "max_conections"))
        assert await reloading.needs_reload() is False
        assert "did you mean max_connections?" in reloading.problem
        assert await node.node.reload() is False
        config.write_text(sound.replace("max_connections = 10", "max_connections = 30"))
        assert await reloading.needs_reload() is True, "that was asked for"
        assert await node.node.reload()
        assert node.node.settings.gateway.max_connections == 30


async def test_node_watches_the_secret_files_of_the_settings_in_use(secrets: Mounted) -> None:
    files = pair(trustme.CA())
    secrets.hold(first=OLD.encode(), second=OLD.encode(), **files)
    config = secrets.directory.parent / "palaver.toml"
    text = f"{config.read_text()}[auth.keys]\nprod = 'file:{secrets.directory}/first'\n"
    config.write_text(text)
    async with serving(secrets) as node:
        reloader = node.node.reloader
        assert await reloader.needs_reload() is False
        secrets.hold(first=NEW.encode(), second=OLD.encode(), **files)
        assert await reloader.needs_reload() and await reloader.reload()
        assert node.node.settings.auth.keys == {"prod": NEW}

        config.write_text(text.replace("/first'", "/second'"))
        assert await reloader.needs_reload() is False, "an edited settings file waits for an explicit reload"
        assert await reloader.reload()
        assert await reloader.needs_reload() is False
        secrets.hold(first=NEW.encode(), second=NEW.encode(), **files)
        assert await reloader.needs_reload() is True


async def test_invalid_startup_only_setting_is_reported_and_does_not_block_certificate_reload(secrets: Mounted) -> None:
    secrets.hold(auth__keys__prod=OLD.encode(), **pair(trustme.CA()))
    state = secrets.directory.parent / "state"
    config = secrets.directory.parent / "palaver.toml"
    config.write_text(f"{config.read_text()}[node]\nstate_dir = '{state}'\n")
    async with serving(secrets) as node:
        text = config.read_text()
        config.write_text(f"{text}[cluster]\nenabled = true\ninvitation = 'file:{state}/gone'\n")
        secrets.hold(auth__keys__prod=OLD.encode(), **pair(trustme.CA()))
        assert await node.node.reloader.needs_reload() is True
        assert "cluster.invitation: " in node.node.reloader.problem
