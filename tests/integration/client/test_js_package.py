"""The TypeScript client as its users get it: built from its source, installed in each way, and in a call by its example."""

import gzip
import json
import re
import shutil
import signal
import tomllib
from pathlib import Path

import pytest

from harness.processes.node import running_node
from harness.programs.manual import code_blocks, run_example, wait_for_line
from harness.programs.npm import (
    CLIENT,
    compiler,
    installed,
    link_client,
    needs_npm,
    needs_websocket,
    repository,
    run,
)
from harness.suite.suites import for_soak
from palaver.client import connect

pytestmark = pytest.mark.untimed

ROOT = CLIENT.parents[1]
COMMONJS = ROOT / "tests/harness/commonjs"
"""A project in CommonJS, with the tools that such projects have."""
TYPESCRIPT = ROOT / "tests/harness/typescript"
IMPORTS = """
import { MediaNodeCall, Palaver, PeerToPeerCall } from "palaver-rtc";
import { makeToken } from "palaver-rtc/server";
console.log(typeof Palaver, typeof MediaNodeCall, typeof PeerToPeerCall, typeof makeToken);
"""
REQUIRES = "console.log(typeof require('palaver-rtc').Palaver, typeof require('palaver-rtc/server').makeToken)"

KNOWN = "declare const SECRET: string;"
"""Declaration of what the examples of README take for given."""


def texts(folder: Path, pattern: str = "*") -> dict[str, str]:
    return {path.name: path.read_text("utf-8") for path in folder.glob(pattern) if path.is_file()}


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A strict TypeScript project, compiled against what `npm pack` makes."""
    folder = tmp_path_factory.mktemp("npm")
    (packed,) = json.loads(run("npm", "pack", "--json", "--pack-destination", folder, cwd=CLIENT))
    project = folder / "project"
    shutil.copytree(TYPESCRIPT, project, ignore=shutil.ignore_patterns("node_modules", "package-lock.json"))
    manifest = json.loads((project / "package.json").read_text())
    del manifest["devDependencies"]  # installed already
    (project / "package.json").write_text(json.dumps(manifest))
    run("npm", "install", "--silent", "--offline", folder / packed["filename"], cwd=project)
    (project / "node_modules/@types").symlink_to(installed("@types", TYPESCRIPT))
    for number, code in enumerate(code_blocks("clients/js/README.md", "typescript")):
        (project / f"printed-{number}.ts").write_text(f"{KNOWN}\n{code}")
    run(compiler(), cwd=project)
    return project


@pytest.fixture
def commonjs(project: Path, tmp_path: Path) -> Path:
    """A project in CommonJS with what `npm pack` makes."""
    (tmp_path / "node_modules").symlink_to(installed("", COMMONJS))
    folder = tmp_path / "commonjs"
    shutil.copytree(COMMONJS, folder, ignore=shutil.ignore_patterns("node_modules"))
    shutil.copytree(project / "node_modules/palaver-rtc", folder / "node_modules/palaver-rtc")
    return folder


@needs_npm
def test_committed_build_of_the_typescript_client_matches_its_source(tmp_path: Path) -> None:
    """To mend: `make client`."""
    client = tmp_path / "js"
    shutil.copytree(CLIENT, client, ignore=shutil.ignore_patterns("node_modules", "dist"))
    (client / "node_modules").symlink_to(compiler().parents[1])
    run("npm", "run", "build", cwd=client)
    assert texts(CLIENT / "dist") == texts(client / "dist")
    assert texts(CLIENT / "dist/cjs") == texts(client / "dist/cjs")


def test_npm_and_python_package_manifests_have_the_same_name_and_version() -> None:
    """npm takes the one at the root for a git URL, and that of clients/js for everything else."""
    outer, inner = (json.loads((each / "package.json").read_text()) for each in (ROOT, CLIENT))
    python = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    example = json.loads((TYPESCRIPT / "package.json").read_text())
    assert example["devDependencies"]["typescript"] == inner["devDependencies"]["typescript"]
    for manifest in (outer, inner):
        assert (manifest["name"], manifest["version"]) == (python["name"], python["version"])
    for name in ("license", "sideEffects", "engines", "main", "types", "typesVersions", "exports"):
        assert outer[name] == json.loads(json.dumps(inner[name]).replace("./dist/", "./clients/js/dist/"))
    assert (CLIENT / "LICENSE").read_text() == (ROOT / "LICENSE").read_text()


@needs_npm
@pytest.mark.parametrize("way", [*for_soak("folder"), "git"])
def test_npm_package_installs_from_a_folder_and_from_a_git_url(way: str, tmp_path: Path) -> None:
    """dist/ is in git because npm 12 does not run the `prepare` script of a linked folder by default."""
    source = str(CLIENT) if way == "folder" else f"git+file://{repository(tmp_path)}"
    project = tmp_path / "project"
    project.mkdir()
    (project / "package.json").write_text('{"type": "module"}')
    run("npm", "install", "--silent", "--offline", "--ignore-scripts", "--allow-git=root", source, cwd=project)
    assert run("node", "--input-type=module", "--eval", IMPORTS, cwd=project).split() == ["function"] * 4
    assert run("node", "--input-type=commonjs", "--eval", REQUIRES, cwd=project).split() == ["function"] * 2


@needs_npm
@pytest.mark.parametrize("way", ["nodenext", *for_soak("nest", "node16", "bundler")])
def test_typescript_project_compiled_to_commonjs_imports_the_package(way: str, commonjs: Path) -> None:
    """In the settings of a NestJS 10 project, which TypeScript 7 does not have any more, and in those of today."""
    tsc = "../node_modules/.bin/tsc" if way == "nest" else compiler()
    run(tsc, "--project", f"{way}.json", cwd=commonjs)
    assert run("node", "out/use.js", cwd=commonjs) == "alice function function idle false\n"


@needs_npm
def test_react_components_and_custom_elements_type_check_in_a_tsx_application(project: Path, tmp_path: Path) -> None:
    """The application compiles with the types of React, which `types.ts` is compiled without."""
    packages = tmp_path / "node_modules"
    shutil.copytree(project / "node_modules/palaver-rtc", packages / "palaver-rtc")
    for name in ("@types", "csstype"):
        (packages / name).symlink_to(installed(name))
    (tmp_path / "dom.d.ts").write_text('declare module "react-dom/client" { export const createRoot: any; }')
    shutil.copy(ROOT / "tests/harness/browsers/react.tsx", tmp_path)
    options = ["--strict", "--jsx", "react-jsx", "--module", "esnext", "--moduleResolution", "bundler"]
    run(compiler(), *options, "react.tsx", "dom.d.ts", cwd=tmp_path)


@pytest.mark.soak  # other tests here require the package from CommonJS
@needs_npm
def test_jest_can_import_the_npm_package_in_a_commonjs_project(commonjs: Path) -> None:
    run("../node_modules/.bin/jest", cwd=commonjs)


def test_react_entry_points_of_the_npm_package_start_with_the_use_client_directive() -> None:
    """Without the directive before all statements, Next.js fails to build a server component that renders `Conference`."""
    for entry in json.loads((CLIENT / "package.json").read_text())["exports"]["./react"].values():
        assert re.match(r'("use strict";\s*)?"use client";', (CLIENT / entry).read_text("utf-8")), entry


def test_browser_bundle_is_smaller_than_42_kb() -> None:
    modules, wanted = texts(CLIENT / "dist", "*.js"), {"index.js"}
    loaded: dict[str, str] = {}
    while wanted:
        loaded |= {name: modules[name] for name in sorted(wanted)}  # the order changes the compressed size
        wanted = {name for text in loaded.values() for name in re.findall(r'from ?"\./(.*?)"', text)} - set(loaded)
    size = len(gzip.compress("".join(loaded.values()).encode()))
    assert 10_000 < size < 42_000
    assert "palaver-channel-hub.js" not in loaded, "channels load on demand"


@pytest.mark.quick
@needs_websocket
async def test_nodejs_example_joins_a_call(tmp_path: Path) -> None:
    (program,) = code_blocks("docs/browser-client.md", "js", "In Node")
    link_client(tmp_path)
    async with running_node() as node, connect(node.url, node.token("bob")) as bob:
        await bob.join("garden")
        async with run_example(program, node.url, node.token("ada"), folder=tmp_path, language="js") as ada:
            said = await anext(event async for event in bob.events() if event.name == "message")
            assert (said["identity"], said["data"]) == ("ada", "Hello from Node")
            await bob.say("Hello, Ada")
            await wait_for_line("bob: Hello, Ada", ada)
            ada.send_signal(signal.SIGINT)
            assert await ada.wait() == 0


@needs_websocket
async def test_documented_requests_send_a_message_ask_a_peer_and_report_a_refusal(tmp_path: Path) -> None:
    (example,) = code_blocks("docs/browser-client.md", "js", "Messages and requests")
    program = f"""
        import {{ Palaver }} from "palaver-rtc";
        const client = new Palaver(process.argv[2]);
        await client.join({{ room: "garden", token: process.argv[3] }});
        {example}"""
    link_client(tmp_path)
    async with (
        running_node() as node,
        run_example(program, node.url, node.token("ada"), folder=tmp_path, language="js") as ada,
    ):
        await wait_for_line("forbidden", ada)
        async with run_example(program, node.url, node.token("bob"), folder=tmp_path, language="js") as bob:
            await wait_for_line("bob: Hello", ada)
            await wait_for_line("ada 80", bob)
