"""Lazy imports for packages with modules that take long to import."""

import importlib
from collections.abc import Callable, Mapping, Sequence


def lazy_getattr(names: Mapping[str, Sequence[str]]) -> Callable[[str], object]:
    """Return a `__getattr__` for a package (PEP 562) that imports a module when one of its names is first used.

    `names` maps each module to the names that the package takes from it.
    """
    modules = {name: module for module, its_names in names.items() for name in its_names}

    def find(name: str) -> object:
        if name not in modules:
            raise AttributeError(f"there is no {name}")
        try:
            return getattr(importlib.import_module(modules[name]), name)
        except ModuleNotFoundError as error:
            error.add_note(f"{name} needs the package {error.name}: install palaver-rtc with its dependencies")
            raise

    return find
