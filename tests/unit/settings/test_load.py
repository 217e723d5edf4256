"""Settings come from file, environment and flags in that order; what is wrong is named with its place and rule."""

import json
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.errors import SettingsError
from palaver.settings import GatewaySettings, Override, RoomSettings, Settings, load, read, remarks
from palaver.settings.describe import Setting, all_settings
from palaver.settings.load import settings_of_node

pytestmark = pytest.mark.untimed

Write = Callable[[str], Path]
SECRET = "a secret that chance has made, in a way"


@pytest.fixture
def write(tmp_path: Path) -> Write:
    def write_file(text: str) -> Path:
        path = tmp_path / "palaver.toml"
        path.write_text(text, encoding="utf-8")
        return path

    return write_file


def problems(path: Path | None = None, **sources: object) -> list[str]:
    found = read(path, **sources)[1]  # type: ignore[arg-type]  # keywords are passed on
    return [str(problem).replace(f"{path}:", "palaver.toml:") for problem in found]


def test_loading_settings_without_any_source_returns_the_defaults() -> None:
    assert load() == Settings()


def test_cli_flags_override_environment_variables_which_override_the_settings_file(write: Write) -> None:
    path = write("[gateway]\nport = 1\n[http]\nport = 2\n[log]\nlevel = 'error'\n")
    environ = {"PALAVER_GATEWAY__PORT": "3", "PALAVER_HTTP__PORT": "4", "OTHER": "x"}
    settings = load(path, environ=environ, overrides=[Override("--port", "gateway.port", 5)])
    assert (settings.gateway.port, settings.http.port, settings.log.level) == (5, 4, "error")


def test_settings_file_value_is_validated_even_if_the_environment_overrides_it(write: Write) -> None:
    assert problems(write("[gateway]\nport = 'x'\n"), environ={"PALAVER_GATEWAY__PORT": "3"})


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("\n[gateway]\nprot = 1", "palaver.toml:3: unknown key gateway.prot; did you mean port?"),
        ("[gatway]\nport = 1", "palaver.toml:1: unknown key gatway; did you mean gateway?"),
        (
            "max_fragments = 1",
            "palaver.toml:1: unknown key max_fragments; did you mean gateway.max_fragments?",
        ),
        ("[gateway]\nzzzz = 1", "palaver.toml:2: unknown key gateway.zzzz"),
        ("[gateway]\nlevel = 1", "palaver.toml:2: unknown key gateway.level; did you mean log.level?"),
        ("gateway = 1", "palaver.toml:1: gateway must be a table: [gateway]"),
        (
            "[gateway]\nport = 65536",
            "palaver.toml:2: gateway.port must be an integer from 0 to 65535, not 65536",
        ),
        ("[http]\ndemo = 1", "palaver.toml:2: http.demo must be true or false, not 1"),
        ("[http]\nport = true", "palaver.toml:2: http.port must be an integer from 0 to 65535, not true"),
        (
            "[gateway]\nhandshake_seconds = nan",
            "palaver.toml:2: gateway.handshake_seconds must be a number above 0, at most 86400, not NaN",
        ),
        (
            "[log]\nlevel = 'loud'",
            'palaver.toml:2: log.level must be one of debug, error, info, warning, not "loud"',
        ),
        (
            "[gateway]\norigins = [\n'https://a.b',\n5]",
            "palaver.toml:4: gateway.origins must be a list of strings, not 5",
        ),
        (
            "[gateway]\nport =\u00a07880",
            "palaver.toml:2: is not TOML: Invalid value; "
            "the line contains the invisible character U+00A0: type the line again",
        ),
        (
            "a = yes",
            "palaver.toml:1: is not TOML: Invalid value; "
            'strings need straight quotes ("…"), and true and false are lower case',
        ),
        (
            '[gateway]\ntls_key = "C:\\certs\\node.key"',
            "palaver.toml:2: is not TOML: Unescaped '\\' in a string; "
            "in single quotes, a backslash is an ordinary character ('C:\\…')",
        ),
        (
            '[gateway]\ntls_key = "C:\\Users\\node.key"',
            "palaver.toml:2: is not TOML: Invalid hex value; \\u and \\U begin the number of a character; "
            "in single quotes, a backslash is an ordinary character ('C:\\…')",
        ),
        (
            "[node]\n[cluster]\nport = 1\n[cluster]\nenabled = true",
            "palaver.toml:4: is not TOML: Cannot declare ('cluster',) twice; "
            "[cluster] already begins in line 2: set these values there",
        ),
        (
            "a = 1\na = 2\nb = 1",
            "palaver.toml:2: is not TOML: Cannot overwrite a value; "
            "the name already appears further up: remove one of the two lines",
        ),
        (
            "[gateway]\nport = 0x" + "f" * 9000,
            "palaver.toml:2: gateway.port must be an integer from 0 to 65535, not this int",
        ),
        ("a = " + "[" * 100_000, "palaver.toml: is nested too deeply"),
    ],
)
def test_settings_file_error_names_the_line_and_the_violated_rule(write: Write, text: str, message: str) -> None:
    assert problems(write(text)) == [message]


def test_settings_error_lists_all_problems_at_once(write: Write) -> None:
    with pytest.raises(SettingsError) as caught:
        load(write("[gateway]\nport = -1\nprot = 1\n"), environ={"PALAVER_HTTP__PORT": "x"})
    assert len(str(caught.value).splitlines()) == 3


def test_settings_errors_never_show_the_value_of_a_secret(write: Write) -> None:
    found = problems(write("[auth.keys]\na = 'hush'\nb = 12345678\n"))
    assert found == ["palaver.toml:3: auth.keys must be a table of strings"]
    found = problems(write("[auth.keys]\na = 'hush'\n"))
    assert "hush" not in found[0]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"a = '\xff'", "palaver.toml:1: is not UTF-8"),
        (b"#" * ((1 << 20) + 1), "palaver.toml: is larger than"),
    ],
)
def test_invalid_settings_file_is_refused(tmp_path: Path, content: bytes, message: str) -> None:
    path = tmp_path / "palaver.toml"
    path.write_bytes(content)
    assert problems(path)[0].startswith(message)


def test_missing_or_unreadable_settings_file_is_refused(tmp_path: Path) -> None:
    assert problems(tmp_path / "palaver.toml") == ["palaver.toml: cannot be read: No such file or directory"]
    assert problems(tmp_path)[0].endswith("cannot be read: Is a directory")


@pytest.mark.parametrize("text", [b"# comment\r[gateway]\rport = 443\r", b"[node]\nregion = '''a\rb'''\n"])
def test_settings_file_with_a_lone_carriage_return_is_refused_with_advice(tmp_path: Path, text: bytes) -> None:
    (path := tmp_path / "palaver.toml").write_bytes(text)
    with pytest.raises(SettingsError, match=r"palaver\.toml:\d: is not TOML: .* save it as UTF-8 with LF or CRLF"):
        load(path)


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le"])
def test_settings_file_in_another_encoding_is_refused_with_advice(tmp_path: Path, encoding: str) -> None:
    (path := tmp_path / "palaver.toml").write_text("[gateway]\nport = 443\n", encoding)
    with pytest.raises(SettingsError, match=r"palaver\.toml: is not UTF-8: save it in that encoding"):
        load(path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_settings_file_loads_with_windows_encodings_and_line_endings(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "palaver.toml"
    path.write_bytes(f"[node]\r\nregion = 'Köln'\r\n[auth.keys]\r\na = '{SECRET}'\r\n".encode(encoding))
    settings = load(path)
    assert (settings.node.region, settings.auth.keys) == ("Köln", {"a": SECRET})


@pytest.mark.parametrize(
    ("variable", "text", "path", "value"),
    [
        ("PALAVER_GATEWAY__HOST", "::", "gateway.host", "::"),
        ("PALAVER_HTTP__DEMO", "true", "http.demo", True),
        ("PALAVER_AUTH__LEEWAY_SECONDS", "2.5", "auth.leeway_seconds", 2.5),
        ("PALAVER_GATEWAY__ORIGINS", '["https://a.b"]', "gateway.origins", ("https://a.b",)),
        ("PALAVER_GATEWAY__ORIGINS", "", "gateway.origins", ()),
        ("PALAVER_CLUSTER__SEEDS", "[::1]:7900,a:1", "cluster.seeds", ("[::1]:7900", "a:1")),
        ("PALAVER_HTTP__DEMO", "Yes", "http.demo", True),
        ("PALAVER_MEDIA__EMBEDDED", "off", "media.embedded", False),
        ("PALAVER_LOG__LEVEL", "WARNING", "log.level", "warning"),
        ("PALAVER_LOG__LEVEL", "", "log.level", "info"),
        ("PALAVER_GATEWAY__PORT", '""', "gateway.port", 7880),
        ("PALAVER_AUTH__KEYS", f'{{"a": "{SECRET}"}}', "auth.keys", {"a": SECRET}),
        ("PALAVER_AUTH__KEYS__My_Key", SECRET, "auth.keys", {"My_Key": SECRET}),
    ],
)
def test_environment_variable_is_parsed_as_the_type_of_its_setting(
    variable: str, text: str, path: str, value: object
) -> None:
    group, name = path.split(".")
    enabled = {"PALAVER_CLUSTER__ENABLED": "true"} if group == "cluster" else {}
    assert getattr(getattr(load(environ={variable: text, **enabled}), group), name) == value


@pytest.mark.slow
@pytest.mark.parametrize("surplus", ["{}", "{}\n", " {}\r\n", '"{}"', "'{}'\n"])
@pytest.mark.parametrize("setting", all_settings(), ids=lambda setting: setting.path)
def test_every_default_setting_loads_from_the_environment_despite_stray_quotes_or_whitespace(
    setting: Setting, surplus: str
) -> None:
    text = setting.default if setting.is_text else json.dumps(setting.default)
    expected = (
        Settings(rooms=RoomSettings(departure_seconds=0)) if setting.path == "rooms.empty_seconds" else Settings()
    )
    if setting.path != "media.turn_secret" or surplus == "{}":
        assert load(environ={setting.env: surplus.format(text)}) == expected


@pytest.mark.parametrize(
    "text",
    [
        "https://a.b, https://c.d",
        '"https://a.b", "https://c.d"\n',
        "https://a.b\nhttps://c.d\n",
        "https://a.b,https://c.d,",
    ],
    ids=["with blanks", "in quotes", "in lines", "with a comma at the end"],
)
def test_list_setting_in_an_environment_variable_is_parsed_in_every_notation(text: str) -> None:
    settings = load(environ={"PALAVER_GATEWAY__ORIGINS": text})
    assert settings.gateway.origins == ("https://a.b", "https://c.d")


@pytest.mark.parametrize(
    "name",
    ["${%s}", "$%s", "$(%s)", "{{ .Values.%s }}", "%%%s%%"],
    ids=["compose", "sh", "k8s", "helm", "cmd"],
)
def test_unexpanded_variable_in_a_secret_setting_is_refused(name: str) -> None:
    secret = name % "THE_SECRET_THAT_SIGNS_ALL_OF_OUR_TOKENS"
    with pytest.raises(SettingsError, match=r"auth\.keys\.prod contains the name of a variable") as error:
        load(environ={"PALAVER_AUTH__KEYS__prod": secret})
    assert secret not in str(error.value)


@pytest.mark.parametrize(
    "setting", [one for one in all_settings() if one.secret and one.is_text], ids=lambda one: one.path
)
def test_trailing_newline_of_a_secret_setting_is_stripped_from_every_source(
    setting: Setting, tmp_path: Path, write: Write
) -> None:
    secret = "nats://hush@127.0.0.1:4222" if setting.name == "nats" else SECRET.replace(" ", "-")
    (tmp_path / setting.path).write_text(f"{secret}\n")
    user = {"PALAVER_MEDIA__TURN_USERNAME": "tenant"} if setting.name == "turn_password" else {}
    if setting.group == "cluster":
        user = {"PALAVER_CLUSTER__ENABLED": "true"}
    if setting.name.startswith("s3_"):
        store = {"FOLDER": str(tmp_path), "S3_BUCKET": "calls", "S3_ACCESS_KEY": "key", "S3_SECRET": SECRET}
        user = {f"PALAVER_RECORDING__{name}": value for name, value in store.items() if name != setting.name.upper()}
        user["PALAVER_AUTH__KEYS__a"] = SECRET
    ways = (
        load(environ={"CREDENTIALS_DIRECTORY": str(tmp_path), **user}),
        load(environ={setting.env: f" {secret}\r\n", **user}),
        load(write(f'[{setting.group}]\n{setting.name} = """\n{secret}\n"""\n'), environ=user),
    )
    assert {getattr(getattr(each, setting.group), setting.name) for each in ways} == {secret}


def test_trailing_newline_of_a_secret_setting_gets_no_warning() -> None:
    webhooks = {"PALAVER_WEBHOOKS__URLS": "https://a.example", "PALAVER_WEBHOOKS__KEY": "a"}
    secrets = {"PALAVER_AUTH__KEYS__a": f"{SECRET}\n", "PALAVER_MEDIA__TURN_SECRET": "x\n"}
    assert list(remarks(load(environ={**secrets, **webhooks}))) == []


def test_quotes_around_a_turn_secret_are_kept_and_get_a_warning() -> None:
    settings = load(environ={"PALAVER_MEDIA__TURN_SECRET": '"x"\n', "PALAVER_AUTH__KEYS__a": SECRET})
    assert settings.media.turn_secret == '"x"'
    (remark,) = remarks(settings)
    assert remark.startswith("media.turn_secret includes a pair of quotes")


def test_signing_key_from_the_environment_is_added_to_those_of_the_settings_file(write: Write) -> None:
    path = write(f"[auth.keys]\na = '{SECRET}'\n")
    assert set(load(path, environ={"PALAVER_AUTH__KEYS__b": SECRET}).auth.keys) == {"a", "b"}


@pytest.mark.parametrize(
    ("variable", "text", "message"),
    [
        ("PALAVER_GATEWAY__PROT", "1", "unknown setting; did you mean PALAVER_GATEWAY__PORT?"),
        ("PALAVER_GATEWAY__PORT__X", "1", "unknown setting; did you mean PALAVER_GATEWAY__PORT?"),
        ("PALAVER_GATEWAY_HOST", "1", "is not read; did you mean PALAVER_GATEWAY__HOST?"),
        (
            "PALAVER_GATEWAY__PORT",
            "tcp",
            'gateway.port must be an integer from 0 to 65535, not "tcp"',
        ),
        ("PALAVER_AUTH__KEYS", "hush", "auth.keys must be a table of strings as a JSON object"),
        ("PALAVER_GATEWAY__ORIGINS", "[1]", "gateway.origins must be a list of strings, not 1"),
    ],
)
def test_settings_error_names_the_invalid_environment_variable(variable: str, text: str, message: str) -> None:
    assert problems(environ={variable: text}) == [f"{variable}: {message}"]


TOML_SIGNS = st.text(alphabet="ab.=[]{}\"'#,\n\\ 1-e_")
ANY_VALUE = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text() | st.datetimes(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=5,
)


@pytest.mark.slow
@given(st.text() | TOML_SIGNS | TOML_SIGNS.map(lambda text: f"[gateway]\n{text}"))
def test_settings_loader_returns_settings_or_problems_for_arbitrary_file_content(
    tmp_path_factory: pytest.TempPathFactory, text: str
) -> None:
    path = tmp_path_factory.getbasetemp() / "any.toml"
    path.write_text(text, encoding="utf-8", errors="surrogatepass")
    settings, found = read(path)
    assert (settings is None) == bool(found)


@pytest.mark.slow
@given(st.sampled_from([setting.path for setting in all_settings()]), ANY_VALUE)
def test_settings_loader_returns_settings_or_problems_for_an_arbitrary_cli_override(path: str, value: object) -> None:
    settings, found = read(overrides=[Override("--set", path, value)])
    assert (settings is None) == bool(found)
    assert all(len(str(problem)) < 500 for problem in found)


def test_settings_loader_ignores_unrelated_environment_variables_with_the_palaver_prefix() -> None:
    kubernetes = {"PALAVER_GATEWAY_PORT": "tcp://10.0.0.1:7880", "PALAVER_SERVICE_HOST": "10.0.0.1"}
    assert load(environ={**kubernetes, "PALAVER_STATE_DIR": "/x"}) == Settings()


def test_settings_error_names_the_invalid_cli_flag() -> None:
    assert problems(overrides=[Override("--port", "gateway.port", 70000)]) == [
        "--port: gateway.port must be an integer from 0 to 65535, not 70000"
    ]
    assert problems(overrides=[Override("--set", "gateway.prot", "1")]) == [
        "--set: unknown setting gateway.prot; did you mean gateway.port?"
    ]


def test_settings_loader_uses_given_base_settings_instead_of_the_defaults() -> None:
    base = load(overrides=[Override("--port", "gateway.port", 1)])
    assert load(base=base, environ={"PALAVER_HTTP__PORT": "2"}).gateway.port == 1


def test_unknown_settings_of_another_release_are_skipped() -> None:
    report = msgspec.to_builtins(Settings(gateway=GatewaySettings(port=1234)))
    report["gateway"]["added_later"] = True
    report["log"]["format"] = "added later"
    report["added_later"] = {"enabled": True}
    del report["media"]
    assert settings_of_node(report) == Settings(gateway=GatewaySettings(port=1234))
