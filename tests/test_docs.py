"""The commands, flags, settings, variables and Make targets that the documentation names exist.

Other tests run the programs of the documentation (harness/programs/manual.py).
"""

import ast
import importlib
import re
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
import typer

from benches.targets import BENCHMARKS
from compat.surface import NODE_PACKAGES, PACKAGES, exported
from harness.suite.slices import SLICES
from palaver import core
from palaver.app import RunningNode
from palaver.cli.app import build_app
from palaver.client import placement
from palaver.cluster.rooms.wire import Message
from palaver.doors.livekit.section_map import NegotiationPacer
from palaver.node.health import ISSUE_RULES
from palaver.protocol.errors import REASONS
from palaver.settings import LimitSettings, LiveSettings, Settings, read
from palaver.settings.describe import all_settings

pytestmark = pytest.mark.quick

ROOT = Path(__file__).parent.parent
PAGES = [
    *(ROOT / f"{name}.md" for name in ("README", "CONTRIBUTING", "SECURITY")),
    *sorted((ROOT / "docs").rglob("*.md")),
    ROOT / "examples/README.md",
]
TROUBLESHOOTING = ROOT / "docs/troubleshooting.md"
GROUPS = {each.group for each in all_settings()}
SETTINGS = {each.path for each in all_settings()}
OTHERS = {
    "cluster.address",
    "cluster.has_joined",
    "cluster.node_id",
    "events.sqlite",
    "http.server",
    "log.next_seq",
    "media.enabled",
    "node.admin",
    "node.example",
    "turn.host",
    "turn.state",
    "node.lock",
    "node.membership",
    "node/node.py",
    "recording.json",
    *(f"node.{member}" for member in dir(RunningNode)),
}
"""What only looks like a setting."""
EVERY_PAGE = pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)


@pytest.fixture(scope="module")
def palaver() -> Any:
    return typer.main.get_command(build_app())


@pytest.fixture
def generate(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.syspath_prepend(ROOT / "docs")
    return importlib.import_module("generate")


def code(page: Path) -> Iterator[str]:
    """What a page shows as code: lines of blocks, and words between backticks."""
    text = page.read_text("utf-8")
    blocks = re.findall(r"^```\w*\n(.*?)^```|((?:^ {4}[^\n]*\n)+)", text, re.DOTALL | re.MULTILINE)
    for fenced, indented in blocks:
        yield from re.sub(r"\\\n", " ", fenced or indented).splitlines()
    yield from re.findall(r"`([^`\n]+)`", re.sub(r"^```.*?^```", "", text, flags=re.DOTALL | re.MULTILINE))


def unknown(command: Any, words: list[str]) -> list[str]:
    """The names among the words after a command that it does not know."""
    subcommands = getattr(command, "commands", None)
    if subcommands is not None and words and not words[0].startswith("-"):
        below = subcommands.get(words[0])
        return [words[0]] if below is None else unknown(below, words[1:])
    known = {name for each in command.params for name in (*each.opts, *each.secondary_opts)} | {"--help"}
    return [word for word in words if re.match(r"--?[a-z]", word) and word.split("=")[0] not in known]


@EVERY_PAGE
def test_documented_requests_of_curl_name_the_type_of_their_body(page: Path) -> None:
    """With `-d` alone, curl declares a form, which a node refuses."""
    with_data = [line for line in code(page) if re.search(r"\bcurl .* (-d|--data\S*) ", line)]
    assert [line for line in with_data if "content-type:" not in line.lower()] == []


@EVERY_PAGE
def test_every_documented_command_and_flag_exists(page: Path, palaver: Any) -> None:
    wrong = []
    for line in code(page):
        line = re.sub(r"\$\((?!palaver)[^)]*\)", "…", line)  # the output of another command
        for told in re.findall(r"(?:^\s*(?:\$ )?|\$\(|bin/|&& |-- |exec palaver )palaver ([a-z-][^#|;&)>…]*)", line):
            words = told.replace("'", "").replace('"', "").split()
            wrong += [f"palaver {told.strip()}: {name}" for name in unknown(palaver, words)]
    assert wrong == []


def test_every_cli_command_mentioned_in_messages_and_comments_exists(palaver: Any) -> None:
    files = [
        each
        for kind in ("*.py", "*.toml", "*.yaml")
        for top in ("python", "deploy")
        for each in (ROOT / top).rglob(kind)
    ]
    told = {words for each in files for words in re.findall(r"`palaver ([a-z][^`…{]*)`", each.read_text("utf-8"))}
    assert len(told) > 20
    assert {words: wrong for words in told if (wrong := unknown(palaver, words.split()))} == {}


@EVERY_PAGE
def test_example_programs_in_the_docs_import_only_stable_public_names(page: Path) -> None:
    """docs/building-on.md lists them."""
    imported = re.findall(r"^ *from palaver\.([\w.]+) import (.+)$", page.read_text("utf-8"), re.MULTILINE)
    others = [
        f"palaver.{module}.{name}"
        for module, names in imported
        for name in names.split(", ")
        if module not in PACKAGES + NODE_PACKAGES or name not in exported(module)
    ]
    assert others == []


@EVERY_PAGE
def test_every_documented_setting_exists(page: Path) -> None:
    text = "\n".join(code(page))
    named = set(re.findall(rf"(?<![\w./-])((?:{'|'.join(GROUPS)})\.[a-z_]+)(?![\w.(/…-])", text))
    named = {each for each in named if not each.endswith(("_", ".py", ".rs"))}
    assert named - SETTINGS - OTHERS == set()
    variables = {each.env for each in all_settings()} | {"PALAVER_AUTH__KEYS__"}
    told = re.findall(r"PALAVER_[A-Z]+__(?:[A-Z_]+)", text)
    assert set(told) <= variables


@EVERY_PAGE
def test_every_documented_toml_snippet_is_valid_configuration(page: Path, tmp_path: Path) -> None:
    blocks = re.findall(
        r"^```toml\n(.*?)^```|((?:^(?: {4}[^\n]*)?\n)+)", page.read_text("utf-8"), re.DOTALL | re.MULTILINE
    )
    for fenced, indented in blocks:
        shown = fenced or re.sub(r"^ {4}", "", indented, flags=re.MULTILINE)
        if re.search(rf"^\[({'|'.join(GROUPS)})[\].]", shown, re.MULTILINE):
            (tmp_path / "palaver.toml").write_text(shown.replace("…", "0123456789" * 4))
            _, problems = read(tmp_path / "palaver.toml")
            assert [each for each in map(str, problems) if re.search("unknown|is not TOML|must be an? ", each)] == []


def test_index_of_the_manual_leads_to_every_page() -> None:
    def linked(index: Path) -> set[Path]:
        return {(index.parent / link).resolve() for link in re.findall(r"\]\(([^)#]+)", index.read_text("utf-8"))}

    index = ROOT / "docs/README.md"
    pages = {page.resolve() for page in PAGES if "This page has moved to" not in page.read_text("utf-8")}
    assert pages - linked(index) - linked(ROOT / "docs/benchmarks.md") == {
        index.resolve(),
        (ROOT / "README.md").resolve(),
    }


def test_troubleshooting_page_quotes_only_messages_of_the_product() -> None:
    files = [*(ROOT / "python/palaver").rglob("*.py"), ROOT / "clients/meeting/demo-words-en.js"]
    source = "".join(file.read_text("utf-8") for file in files)
    page = re.sub(r"^```.*?^```", "", TROUBLESHOOTING.read_text("utf-8"), flags=re.DOTALL | re.MULTILINE)
    quoted = re.findall(r'"([^"]+)"', page)
    assert len(quoted) > 15
    assert [text for text in quoted if text not in source] == []


def test_troubleshooting_page_names_only_existing_health_issues_and_error_reasons() -> None:
    page = TROUBLESHOOTING.read_text("utf-8")
    issues = " ".join(re.findall(r"health issues? ((?:`\w+`(?:, | and | or )?)+)", page))
    refusals = page.partition("## A join is refused")[2].partition("\n## ")[0]
    reasons = " ".join(re.findall(r"^\| (`[^|]+)", refusals, re.MULTILINE))
    for text, known in ((issues, ISSUE_RULES), (reasons, REASONS)):
        names = set(re.findall(r"\w+(?=`)", text))
        assert len(names) > 5
        assert names - known.keys() == set()


def description(path: str) -> str:
    return next(setting.description for setting in all_settings() if setting.path == path)


@pytest.mark.parametrize(
    ("transports", "words"),
    [(LimitSettings().media_transports_per_peer, "tracks by default"), (3, "with a value of 3")],
)
def test_documented_number_of_received_tracks_is_what_a_client_places(transports: int, words: str) -> None:
    tracks = [placement.Track(str(number), "audio", None) for number in range(300)]
    plan = placement.place(tracks, {}, placement.Limits(media_transports=transports), sends=True)
    assert f" {len(plan.connections)} {words}" in description("limits.media_transports_per_peer")


def test_documented_sdp_sizes_are_those_that_the_clients_plan() -> None:
    def sizes(rest: int, audio: int, video: int) -> str:
        return (
            f"{rest / 1000:g} KB, plus {audio / 1000:g} KB for each audio track and {video / 1000:g} KB for each video"
        )

    source = (ROOT / "clients/js/src/palaver-subscriptions.ts").read_text("utf-8")
    (constant,) = re.findall(r"const OFFER_BYTES = \{(.+)\}", source)
    browser = sizes(**{name: int(size) for name, size in re.findall(r"(\w+): (\d+)", constant)})
    page = (ROOT / "docs/limits.md").read_text("utf-8")
    assert f"The browser client plans an SDP of {browser}" in page
    assert f"The Python client plans {sizes(placement.OTHER_BYTES, **placement.SECTION_BYTES)}" in page


def test_livekit_negotiations_are_paced_at_the_documented_share_of_the_byte_rate() -> None:
    pacer, limits = NegotiationPacer(LiveSettings(Settings())), LimitSettings()
    pacer.record(limits.received_burst_bytes, now=0)
    before = pacer.delay(0, now=0)
    pacer.record(limits.received_bytes_per_second // 2, now=0)
    assert pacer.delay(0, now=0) - before == pytest.approx(1)
    assert "at most half of this rate" in description("limits.received_bytes_per_second")


@EVERY_PAGE
def test_only_the_pages_about_benchmarks_name_the_first_releases(page: Path) -> None:
    if page.parent.name != "benchmarks":
        named = r"\b(?:[Rr]eleases?|Palaver|runs?|(?:[Nn]odes?|[Cc]lients?|[Mm]embers?) of)\s0\.[1-4]\b"
        assert re.findall(named, page.read_text("utf-8")) == []


@EVERY_PAGE
def test_every_documented_make_target_exists(page: Path) -> None:
    targets = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))
    targets |= {*BENCHMARKS, *(f"soak-{name}" for name in SLICES)}
    told = {name for line in code(page) for name in re.findall(r"^\s*make ([a-z][a-z-]*)(?![\w-])", line)}
    assert told <= targets


@EVERY_PAGE
def test_every_documented_test_file_exists(page: Path) -> None:
    paths = re.findall(r"`(tests/[\w/]+\.py)`", page.read_text())
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize(
    ("page", "name"),
    [
        ("../README.md", "node"),
        ("../README.md", "core"),
        ("benchmarks.md", "summary"),
        ("settings.md", "live"),
        ("settings.md", "settings"),
        ("building-on.md", "packages"),
        ("guarantees.md", "failures"),
        ("coming-from-livekit.md", "features"),
    ],
)
def test_generated_documentation_is_up_to_date(page: str, name: str, generate: ModuleType) -> None:
    """To mend: `make docs`."""
    _, shown, _ = generate.parts(page, name)
    assert shown == generate.GENERATED[page, name]()


@pytest.mark.parametrize("name", ["types.py", "admin.py", "../static_types.pyi"])
def test_generated_modules_are_up_to_date(name: str, generate: ModuleType) -> None:
    """To mend: `make docs`."""
    server_code = generate.server_code
    shown, expected = (server_code.PACKAGE / name).read_text("utf-8"), server_code.MODULES[name]()
    assert ast.unparse(ast.parse(shown)) == ast.unparse(ast.parse(expected))


def test_table_of_messages_between_nodes_has_each_message_with_its_route() -> None:
    table = (ROOT / "docs/internals/rooms-across-nodes.md").read_text("utf-8").partition("## Messages between nodes")[2]
    routes = {}
    for names, sender, receiver in re.findall(r"^\| (`.+?) \| (.+?) \| (.+?) \|", table, re.MULTILINE):
        forward, _, backward = names.partition(";")
        routes |= dict.fromkeys(re.findall(r"\w+", forward), (sender, receiver))
        routes |= dict.fromkeys(re.findall(r"\w+", backward), (receiver, sender))
    assert routes == {message.__name__: message.route for message in Message.__subclasses__()}


def test_documented_patterns_of_core_events_have_the_fields_in_their_order() -> None:
    patterns = re.findall(r"`([A-Z]\w+)\(([a-z_, ]+)\)`", (ROOT / "docs/core.md").read_text())
    events = [(getattr(core, name), fields) for name, fields in patterns if hasattr(core.events, name)]
    assert events
    assert [fields for _, fields in events] == [", ".join(event.__match_args__) for event, _ in events]


def test_pages_show_the_current_text_of_their_examples(generate: ModuleType) -> None:
    """To mend: edit the file in examples/, then `make docs`."""
    for page, name in generate.example_marks():
        _, shown, _ = generate.parts(page, name)
        assert shown == generate.example(page, name), page


def test_every_example_is_shown_in_a_page_and_listed_in_the_index(generate: ModuleType) -> None:
    files = [path for path in (ROOT / "examples").rglob("*") if path.suffix in generate.LANGUAGES]
    names = {path.relative_to(ROOT).as_posix() for path in files}
    assert names == {name for _, name in generate.example_marks()}
    listed = re.findall(r"\]\(([^)]+)\)", (ROOT / "examples/README.md").read_text("utf-8"))
    assert names - {f"examples/{link}" for link in listed} == set()
