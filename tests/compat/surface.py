"""The names that a program can rely on, as lines of text.

`names/` beside this file has the lines of all releases, in one sorted file for each function in `WRITERS`. test_surface.py checks
today's product against these files. `python tests/compat/surface.py` adds the lines of the palaver that it imports, and
tools/release.py runs that command after each release.
"""

import ast
import importlib
import inspect
import json
import re
import subprocess
import sys
import urllib.request
from annotationlib import Format
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import typer

import palaver

Schema = dict[str, Any]

NAMES = Path(__file__).with_name("names")

PACKAGES = ("app", "client", "cluster", "core", "errors", "server", "settings", "worker")
"""Those of palaver that programs import."""
NODE_PACKAGES = ("gateway", "signaling")
"""Packages whose classes programs import, too, but of which docs/building-on.md promises only some members."""


def python() -> Iterator[str]:
    """Every name that the packages for programs have; callables with what they take."""
    for package in PACKAGES:
        for name, value in exported(package).items():
            yield from _described(f"palaver.{package}.{name}", value)


def exports() -> Iterator[str]:
    """Yield what NODE_PACKAGES export, with the arguments of functions and the members of classes."""
    for package in NODE_PACKAGES:
        for name, value in exported(package).items():
            path = f"palaver.{package}.{name}"
            # test_founding_signaling.py calls the few members of these classes that are promised.
            yield from [path] if package == "signaling" else _described(path, value)


def exported(package: str) -> dict[str, Any]:
    """What a package of palaver hands to programs, by name."""
    found = importlib.import_module(f"palaver.{package}")
    return {name: getattr(found, name) for name in getattr(found, "__all__", None) or _offered(found)}


def _offered(module: Any) -> list[str]:
    """What a module defines at its top, or imports under the same name to hand it on; not what else it imports."""
    names: list[str] = []
    for node in ast.parse(inspect.getsource(module)).body:
        match node:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                names.append(name)
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                names.append(name)
            case ast.ImportFrom(names=aliases):
                names += [each.name for each in aliases if each.name == each.asname]
    return [name for name in names if not name.startswith("_") and hasattr(module, name)]


def _described(path: str, value: Any) -> Iterator[str]:
    ours = getattr(value, "__module__", None) or ""
    yield path + (_taken(value) if callable(value) and ours.startswith("palaver") else "")
    if inspect.isclass(value) and ours.startswith("palaver"):
        for name in dir(value):
            owner = next((each for each in value.__mro__ if name in vars(each)), object)
            if not name.startswith("_") and owner.__module__.startswith("palaver"):
                member = getattr(value, name)
                yield f"{path}.{name}" + (_taken(member) if inspect.isroutine(member) else "")


def _taken(value: Any) -> str:
    """The parameters, as a `def` has them; a default is shown as 0, and types are left out."""
    try:
        signature = inspect.signature(value, annotation_format=Format.STRING)  # only type checkers import some types
    except TypeError, ValueError:
        return ""
    parameters = [
        each.replace(
            annotation=inspect.Parameter.empty,
            default=each.empty if each.default is each.empty else 0,
        )
        for each in signature.parameters.values()
    ]
    return str(inspect.Signature(parameters))


def commands() -> Iterator[str]:
    """Each command with its options and arguments."""
    from palaver.cli.app import build_app

    yield from _command("palaver", typer.main.get_command(build_app()))


def _command(path: str, command: Any) -> Iterator[str]:
    yield path
    for parameter in command.params:
        names = parameter.opts + parameter.secondary_opts
        is_option = parameter.param_type_name == "option"
        for name in names if is_option else [f"<{parameter.name}>"]:
            if not name.endswith("-completion"):
                yield f"{path} {name}"
                if parameter.required:
                    yield f"{path} needs {name}"
    for name, each in getattr(command, "commands", {}).items():
        yield from _command(f"{path} {name}", each)


def settings() -> Iterator[str]:
    """Each setting with its default, and the variable that sets it."""
    from palaver.settings.describe import all_settings

    for each in all_settings():
        yield f"{each.path} = {json.dumps(each.default)}"
        yield each.env


def protocol() -> Iterator[str]:
    """What each method takes and gives, what each event has, the errors and close codes."""
    from palaver.protocol.schema import openrpc

    document = openrpc("")
    kinds = document["components"]["schemas"]
    for method in document["methods"]:
        for parameter in method["params"]:
            path = f"{method['name']} takes {parameter['name']}"
            yield from _fields(path, parameter["schema"], kinds)
            if parameter["required"]:
                yield f"{method['name']} needs {parameter['name']}"
        yield from _fields(f"{method['name']} gives", method["result"]["schema"], kinds, taken=False)
    for name, event in document["x-events"].items():
        yield from _fields(f"event {name}", event["params"], kinds, taken=False)
    yield from (f"error {reason}: {each['code']} {each['retry']}" for reason, each in document["x-errors"].items())
    yield from (f"close code {name}: {code}" for name, code in document["x-closeCodes"].items())


def _fields(
    path: str, schema: Schema, kinds: dict[str, Schema], seen: tuple[str, ...] = (), *, taken: bool = True
) -> Iterator[str]:
    """One line for each type and value that a place may have, and one for each field that must be there."""
    if reference := schema.get("$ref"):
        name = reference.rpartition("/")[2]
        if name not in seen:
            yield from _fields(path, kinds[name], kinds, (*seen, name), taken=taken)
        return
    for each in schema.get("anyOf", ()):
        yield from _fields(path, each, kinds, seen, taken=taken)
    for value in schema.get("enum", [schema["const"]] if "const" in schema else []):
        yield f"{path}: {json.dumps(value)}"
    if kind := schema.get("type"):
        yield f"{path}: {kind}"
    for name, each in schema.get("properties", {}).items():
        yield from _fields(f"{path}.{name}", each, kinds, seen, taken=taken)
        if name in schema.get("required", ()):
            yield f"{path} {'needs' if taken else 'always has'} {name}"
    if isinstance(each := schema.get("items"), dict):
        yield from _fields(f"{path}[]", each, kinds, seen, taken=taken)


def node() -> Iterator[str]:
    """What a running node tells: its banner, its metrics, its side port's routes, and what the admin API takes and gives."""
    from palaver.http.pages import PAGE_FILES

    with _running_node() as banner:
        yield from (f"banner {name}" for name in banner)
        for path, kind in {**{path: kind for path, (_, kind) in PAGE_FILES.items()}, **PLAIN_ROUTES}.items():
            with _get(banner, path) as answer:
                assert answer.headers["Content-Type"] == kind, path
                yield f"GET {path} {kind}"
        with _get(banner, "/config.json") as answer:
            yield from (f"/config.json {name}" for name in json.load(answer))
        with _get(banner, "/metrics") as answer:
            yield from re.findall(r"^# TYPE (palaver_.*)$", answer.read().decode(), re.M)
        with _get(banner, "/v1/openapi.json") as answer:
            yield from _admin_api(json.load(answer))


PLAIN_ROUTES = {
    "/livez": "text/plain; charset=utf-8",
    "/readyz": "text/plain; charset=utf-8",
    "/config.json": "application/json",
}
TOKEN = "an-admin-token-for-tests-of-more-than-32-bytes"


@contextmanager
def _running_node() -> Iterator[dict[str, Any]]:
    """`palaver dev` and what it prints with --json."""
    with TemporaryDirectory() as state:
        ports = ("--port", "0", "--http-port", "0", "--gossip-port", "0")
        command = [sys.executable, "-m", "palaver.cli", "dev", *ports, "--set", f"http.admin_token={TOKEN}"]
        process = subprocess.Popen([*command, "--state-dir", state, "--json"], stdout=subprocess.PIPE, text=True)
        assert process.stdout is not None
        try:
            yield json.loads(process.stdout.readline())
        finally:
            process.terminate()
            process.communicate(timeout=30)


def _get(banner: dict[str, Any], path: str) -> Any:
    request = urllib.request.Request(banner["http"] + path, headers={"Authorization": f"Bearer {TOKEN}"})
    return urllib.request.urlopen(request, timeout=30)


def _admin_api(document: Schema) -> Iterator[str]:
    kinds = document["components"]["schemas"]
    for path, methods in document["paths"].items():
        for method, each in methods.items():
            route = f"{method.upper()} {path}"
            yield route
            yield from (f"{route} ?{one['name']}" for one in each["parameters"] if one["in"] == "query")
            if body := each.get("requestBody"):
                yield from _fields(f"{route} takes", body["content"]["application/json"]["schema"], kinds)
            for status, answer in each["responses"].items():
                if json_answer := answer.get("content", {}).get("application/json"):
                    gives = json_answer["schema"]
                    yield from _fields(f"{route} {status}", gives, kinds, taken=False)


def browser() -> Iterator[str]:
    """What the modules of the browser client export, and the public members of their classes."""
    from importlib.resources import files

    static = (files("palaver.http") / "static").iterdir()
    modules = {
        each.name: each.read_text("utf-8")
        for each in sorted(static, key=lambda each: each.name)
        if each.name.startswith("palaver") and each.name.endswith(".js")
    }
    classes = {
        name: re.findall(r"^    (?:async |get |static )*(\w+)(?: = .*;|;|\(.*\) \{.*)$", body, re.M)
        for text in modules.values()
        for name, body in re.findall(r"^export class (\w+)(.*?)^\}", text, re.M | re.S)
    }
    for file, text in modules.items():
        exported = re.findall(r"^export (?:async )?(?:class|const|function) (\w+)", text, re.M)
        for listed in re.findall(r"^export \{(.*?)\}", text, re.M):  # where else they may be defined
            exported += re.findall(r"\w+", listed)
        for name in exported:
            yield f"{file} {name}"
            yield from (f"{file} {name}.{member}" for member in classes.get(name, ()))


def npm() -> Iterator[str]:
    """What each entry of the npm package exports, and the public members of its classes and interfaces."""
    package = Path(palaver.__path__[0]).parents[1] / "clients/js"
    for entry, where in json.loads((package / "package.json").read_text("utf-8"))["exports"].items():
        script = where if isinstance(where, str) else where["default"]
        if script.endswith(".js"):
            name = f"palaver-rtc{entry[1:]}"
            yield name
            yield from (f"{name} {each}" for each in _declared((package / script).with_suffix(".d.ts")))


def _declared(types: Path) -> Iterator[str]:
    """What a file with declarations exports, that of others included."""
    text = types.read_text("utf-8")
    imported = {
        name: file
        for names, file in re.findall(r'^import (?:type )?\{(.*?)\} from "(.*?)\.js";', text, re.M)
        for name in re.findall(r"\w+", names)
    }
    for is_type, names, file in re.findall(r'^export (type )?(\*|\{.*?\})(?: from "(.*?)\.js")?;', text, re.M):
        chosen = re.findall(r"\w+", names)
        for source in [file] if file else sorted({imported[name] for name in chosen}):
            for line in _declared(types.parent / f"{source}.d.ts"):
                name, _, member = line.partition(".")
                if (not chosen or name in chosen) and not (is_type and member == "constructor"):
                    yield line
    declared = r"^export (?:declare )?(?:abstract )?(?:class|const|enum|function|interface|type) (\w+)(.*?)(?=^\S|\Z)"
    members = r"^    (?!private |protected )(?:(?:static|readonly|abstract|get|set) )*(\w+)[?(<:]"
    for name, body in re.findall(declared, text, re.M | re.S):
        yield name
        yield from (f"{name}.{member}" for member in re.findall(members, body, re.M))


WRITERS: dict[str, Callable[[], Iterator[str]]] = {
    each.__name__: each for each in (python, exports, commands, settings, protocol, node, browser, npm)
}


INNER = re.compile(r"(GET /)?(demo|console|palaver-(?!(?:element|media)\.))[\w-]*\.\w+ ")
"""Files that a node serves for the pages and modules of its own release."""


def released(kind: str) -> list[str]:
    """Return the lines of one kind from all releases."""
    return (NAMES / f"{kind}.txt").read_text("utf-8").splitlines()


def merge(stored: Iterable[str], current: Iterable[str]) -> list[str]:
    """Return the stored lines with those of a new release.

    A line with "needs" is a demand on programs. Once a release drops a demand, later releases must not make it again.
    """
    promises = {line for line in stored if " needs " not in line}
    return sorted(promises | {line for line in current if not INNER.match(line)})


def main() -> None:
    merged = {kind: merge(released(kind), write()) for kind, write in WRITERS.items()}
    for kind, lines in merged.items():
        (NAMES / f"{kind}.txt").write_text("\n".join(lines) + "\n", "utf-8")


if __name__ == "__main__":
    main()
