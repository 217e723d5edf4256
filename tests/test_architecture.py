"""Rules for imports beyond the layers that `make lint` checks, and the accuracy of docs/architecture.md and docs/design.md."""

import ast
import inspect
import itertools
import re
import subprocess
import sys
from pathlib import Path

import pytest

from harness.programs.program_import import import_program
from harness.simulation.plane import Stage
from palaver import cluster, gateway, signaling
from palaver.cluster.rooms.replica.snapshot import restore_room, take_snapshot
from palaver.core import _native
from palaver.features.leases.table import RoomLeases
from palaver.protocol.methods.table import METHODS
from palaver.rooms.event_dispatcher import EventDispatcher
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.signaling import SessionHandler, SessionManager, SignalingSession

ROOT = Path(__file__).parent.parent


def test_package_init_files_only_reexport() -> None:
    """An `__init__.py` re-exports only (style 16)."""
    for face in (ROOT / "python/palaver").rglob("__init__.py"):
        defining = [line for line in face.read_text().splitlines() if line.startswith(("def ", "class ", "async def "))]
        assert not defining, f"{face} defines {defining}"


def test_importing_the_rust_core_module_imports_no_heavy_dependencies() -> None:
    """`import palaver.core` pulls in neither uvloop nor aiortc."""
    code = (
        "import sys, palaver.core\n"
        "heavy = {'uvloop', 'aiortc', 'picows', 'aiohttp', 'msgspec'} & set(sys.modules)\n"
        "sys.exit(f'imported: {heavy}' if heavy else 0)"
    )
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stderr


def test_no_process_is_started_on_uvloop_with_options_that_need_setuid() -> None:
    """With these options, uvloop 0.24 calls setuid in the child, which the systemd unit forbids. Earlier versions hide that."""
    package, users = ROOT / "python/palaver", set()
    for path in package.rglob("*.py"):
        if re.search("subprocess_(exec|shell)", source := path.read_text("utf-8")):
            options = {node.arg for node in ast.walk(ast.parse(source)) if isinstance(node, ast.keyword)}
            if options & {"pass_fds", "preexec_fn"}:
                users.add(path.relative_to(package).as_posix())
    assert users == {"cli/workers.py"}, "only the supervisor of workers runs on asyncio's own loop"


def test_the_package_has_at_most_24_folders_at_its_top() -> None:
    assert len([*(ROOT / "python/palaver").glob("*/__init__.py")]) <= 24


def test_the_wiring_of_a_node_assigns_no_attribute_of_a_component() -> None:
    node = ROOT / "python/palaver/node"
    assigned = [
        f"{path.name}: {ast.unparse(target)}"
        for path in (
            *(node / f"{name}.py" for name in ("node", "wiring", "operations", "clustering")),
            *node.glob("subsystems/*.py"),
        )
        for target in ast.walk(ast.parse(path.read_text("utf-8")))
        if isinstance(target, ast.Attribute)
        and isinstance(target.ctx, ast.Store)
        and ast.unparse(target.value) != "self"
    ]
    assert assigned == []


def test_the_architecture_page_lists_every_package_and_only_existing_files() -> None:
    """docs/architecture.md has a row for each package and crate, and each file that it and the pages beside it name is there."""
    package = ROOT / "python/palaver"
    text = (ROOT / "docs/architecture.md").read_text("utf-8")
    named = set(re.findall(r"`([\w./*-]+)`", text[text.index("## The map") :]))
    parts = {each.parent.name for each in package.glob("*/__init__.py")}
    crates = [*(ROOT / "rust").glob("*/Cargo.toml"), *(ROOT / "rust/lab").glob("*/Cargo.toml")]
    parts |= {str(each.parent.relative_to(ROOT / "rust")) for each in crates}
    assert parts <= named, "packages or crates without a row"
    for page in ("decisions", "rooms-across-nodes"):
        named |= set(re.findall(r"`([\w./*-]+)`", (ROOT / f"docs/internals/{page}.md").read_text("utf-8")))
    places = (
        ROOT,
        ROOT / "rust",
        ROOT / "tests",
        *(each.parent / "src" for each in crates),
        *(ROOT / "rust").glob("*/src/*/"),
    )
    places += (package, package / "signaling", package / "links")
    files = {each for each in named if "/" in each or each.endswith((".py", ".rs"))}
    assert len(files) > 40
    assert [each for each in sorted(files) if not any([*place.glob(each)] for place in places)] == []


def test_the_design_page_gives_the_file_of_each_class_in_its_current_diagrams() -> None:
    """To mend an outdated diagram: `make docs`."""
    diagrams, page = import_program("diagrams", "docs"), (ROOT / "docs/design.md").read_text("utf-8")
    rows = re.findall(r"^\| (`[A-Z].+`) \| .+ \| `(\S+)` \|$", page, re.MULTILINE)
    files = {name: file for names, file in rows for name in re.findall(r"\w+", names)}
    drawn = {name for diagram in diagrams.DIAGRAMS.values() for row in diagram.rows for name in row}
    assert files.keys() == drawn - {"handlers", "program"}
    for name, file in files.items():
        cls = getattr(signaling, name, None) or getattr(gateway, name, None) or getattr(cluster, name)
        if name in diagrams.NATIVE:
            assert cls is getattr(_native, name)
            assert re.search(rf"\bstruct {name}\b", (ROOT / "rust/bindings/src" / file).read_text("utf-8")), name
        else:
            assert cls.__module__ == "palaver." + file.removesuffix(".py").replace("/", ".")
    for path, diagram in diagrams.DIAGRAMS.items():
        assert path.read_text("utf-8") == diagrams.draw(diagram)
        assert f"]({path.name})" in page
        connected = {*diagram.uses, *" ".join(diagram.uses.values()).split()}
        assert {name for row in diagram.rows for name in row} == connected


def test_the_design_page_names_every_handler() -> None:
    page = (ROOT / "docs/design.md").read_text("utf-8")
    assert {method.handler for method in METHODS.values()} - set(re.findall(r"`(\w+)`", page)) == set()


CORE_CLASSES = Room, Participant, SignalingSession, SessionManager, EventDispatcher, SessionHandler


@pytest.mark.parametrize("core_class", CORE_CLASSES, ids=lambda core_class: core_class.__name__)
def test_the_classes_of_the_core_name_no_feature(core_class: type) -> None:
    words = r"job|agent|recorder|recording|(?<!re)lease|livekit|data_?client"
    assert re.findall(words, inspect.getsource(core_class), re.IGNORECASE) == []


def test_the_largest_import_circle_in_rooms_has_at_most_eight_modules() -> None:
    """Imports for type annotations count, too."""
    imports = {}
    for path in (ROOT / "python/palaver/rooms").rglob("*.py"):
        name = ".".join(path.relative_to(ROOT / "python").with_suffix("").parts)
        imports[name] = set(re.findall(r"from (palaver\.rooms\.[\w.]+) import", path.read_text("utf-8")))
    reachable = {name: {*direct} for name, direct in imports.items()}
    for middle, targets in itertools.product(imports, reachable.values()):
        if middle in targets:
            targets |= reachable[middle]
    circles = [{other for other in targets if name in reachable[other]} for name, targets in reachable.items()]
    largest = max(circles, key=len)
    assert 1 < len(largest) <= 8, sorted(largest)


def test_only_the_rules_change_standings_and_returns() -> None:
    changes = "record_role|record_join|record_leave|withdraw|end_admissions|forget|merge|trim|pop|clear|update"
    pattern = re.compile(rf"(?:room|rules)\.(?:standings|returning)(?:\.(?:{changes})\(|(?:\[.*\])? = )")
    package = ROOT / "python/palaver"
    assert [path for path in package.rglob("*.py") if pattern.search(path.read_text("utf-8"))] == []


def test_a_room_gets_a_part_only_at_its_first_use() -> None:
    stage = Stage()
    alice, bob = stage.enter("alice", role="owner"), stage.enter("bob")
    alice.call("createProducer", id="cam", transport="up", kind="video", source="camera")
    alice.call("sendMessage", topic="chat", data="hello")
    alice.call("lockRoom")
    bob.call("leave")
    room, successor = stage.plane.sessions.rooms["room"], Stage().plane.sessions
    assert room.parts == restore_room(take_snapshot(room), successor, 0.0).parts == ()

    alice.call("claim", name="wheel")
    assert [type(part) for part in room.parts] == [RoomLeases]
    assert stage.plane.sessions.features.rooms_with[RoomLeases] == {"room": room}
    stage.plane.sessions.close_room(room, "over")
    assert stage.plane.sessions.features.rooms_with[RoomLeases] == {}
