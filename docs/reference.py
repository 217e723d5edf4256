"""Pages of the website's Python reference, as directives that mkdocstrings fills from the docstrings.

The packages, their names and the stable members of a node's classes are those that docs/building-on.md promises.
"""

import inspect
import json
import re
import shutil
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from msgspec.structs import fields

from palaver import cluster, core
from palaver.settings import Settings

PROMISES: Final = Path(__file__).with_name("building-on.md")
SOURCE: Final = Path(__file__).resolve().parent.parent / "python"
PARTLY_STABLE: Final = ("palaver.gateway", "palaver.signaling")
"""Packages whose classes have only some stable members."""
SETTING_GROUPS: Final = {field.type.__name__ for field in fields(Settings)}
"""Names of the classes whose fields docs/settings.md describes."""


def read_table(head: str) -> dict[str, list[str]]:
    """Return the names in the last column of a table of promises, by the name in the first column."""
    table = PROMISES.read_text("utf-8").partition(f"{head}\n")[2].partition("\n\n")[0]
    rows = re.findall(r"^\| `([\w.]+)` \|(?:.*\|)? (.+) \|$", table, re.MULTILINE)
    return {subject: re.findall(r"`(\w+)[(`]", names) for subject, names in rows}


def read_packages() -> dict[str, list[str]]:
    """Return the promised names of each package."""
    return read_table("| package | names |")


def copy_source(module: str, folder: Path) -> None:
    """Copy a module to a folder; for a package, also the modules from which it imports its names.

    Griffe parses all the source that it finds, and the whole product would take it several seconds.
    """
    path = SOURCE.joinpath(*module.split("."))
    file = next(
        file for file in (path / "__init__.py", path.with_suffix(".py"), path.with_suffix(".pyi")) if file.exists()
    )
    copy = folder / file.relative_to(SOURCE)
    for parent in file.relative_to(SOURCE).parents[:-1]:
        (folder / parent).mkdir(parents=True, exist_ok=True)
        (folder / parent / "__init__.py").touch()
    if copy.exists() and copy.stat().st_size:
        return
    shutil.copy(file, copy)
    if path.is_dir():
        for imported in re.findall(r"^ *from (palaver[\w.]+) import", file.read_text("utf-8"), re.MULTILINE):
            copy_source(imported, folder)


def copy_package(package: str, folder: Path) -> None:
    """Copy the source that a package's page needs: the modules of its names, and those of their base classes."""
    copy_source(package, folder)
    for name in read_packages()[package]:
        for base in getattr(getattr(import_module(package), name), "__mro__", ())[1:]:
            if base.__module__.startswith("palaver."):
                copy_source(base.__module__, folder)


def choose_options(name: str, value: Any) -> dict[str, object]:
    """Return the options of mkdocstrings in which an exported name differs from the defaults of site.toml."""
    if name in SETTING_GROUPS:
        return {"filters": ["!^_", *(f"!^{field.name}$" for field in fields(value))], "merge_init_into_class": False}
    if inspect.isclass(value):
        return {} if value.__name__ == name else {"show_bases": False}  # see ClassAliases in griffe_extensions.py
    return {} if inspect.isroutine(value) else {"show_attribute_values": True}  # the value defines a type alias


def render_page(package: str, names: list[str]) -> str:
    """Return the Markdown of a package's page, which lies in a folder below the manual's pages."""
    parts = [f"# `{package}`", f"Import these names from `{package}`. Later releases [keep them](../building-on.md)."]
    options = {name: choose_options(name, getattr(import_module(package), name)) for name in names}
    if package in PARTLY_STABLE:
        parts.append("This page shows only the [stable members](../building-on.md#gateway-and-signaling).")
        members = read_table("| class | instance | stable members |")
        for name in names:  # programs create only a gateway, and get the other objects from a node
            options[name] = {"members": members.get(name, False), "merge_init_into_class": name == "ClientGateway"}
    elif package == "palaver.settings":
        parts.append("[Settings](../settings.md#all-settings) has the fields of each group, such as `GatewaySettings`.")
    elif package == "palaver.cluster":
        shared = [name for name in names if getattr(cluster, name) is getattr(core, name, None)]
        links = ", ".join(f"[`{name}`][palaver.core.{name}]" for name in shared)
        parts.append(f"The package also has these classes of `palaver.core`: {links}.")
        names = [name for name in names if name not in shared]
    parts += [f"::: {package}.{name}\n    options: {json.dumps(options[name])}" for name in names]
    return "\n\n".join(parts) + "\n"
