"""Version of this release. Determined on first access, because this takes longer than `import palaver`."""

from typing import TYPE_CHECKING, Final

DISTRIBUTION: Final = "palaver-rtc"

if TYPE_CHECKING:
    VERSION: str
else:

    def __getattr__(name: str) -> str:
        """Return the version as an attribute of this module, and of `palaver`."""
        if name not in ("VERSION", "__version__"):
            raise AttributeError(f"palaver has no attribute {name!r}")
        return globals().setdefault("VERSION", _find_version())


def _find_version() -> str:
    """Return the version of the source tree, or that of the installed distribution."""
    from importlib.metadata import PackageNotFoundError, version

    try:
        return _source_tree_version() or version(DISTRIBUTION)
    except PackageNotFoundError:
        return "0+unknown"


def build() -> str:
    """Return an id for this build: eight digits of a hash over the installed files, or an empty string in a source tree."""
    from hashlib import sha256
    from importlib.metadata import PackageNotFoundError, distribution

    try:
        record = distribution(DISTRIBUTION).read_text("RECORD") or ""
    except PackageNotFoundError:
        return ""
    ours = sorted(line for line in record.splitlines() if line.startswith("palaver/") and "/__pycache__/" not in line)
    return sha256("\n".join(ours).encode()).hexdigest()[:8] if ours else ""


def debug_build_warning() -> str | None:
    """Return a warning if this process has loaded a debug build of a native library; otherwise None."""
    import sys

    libraries = {"native core": "palaver.core._native", "media engine": "palaver.media._engine"}
    debug = [name for name, module in libraries.items() if getattr(sys.modules.get(module), "IS_DEBUG_BUILD", False)]
    if not debug:
        return None
    return (
        f"this node runs a debug build of the {' and the '.join(debug)}, which is slower and meant for tests; "
        "run `make setup` for the release build, and restart the node"
    )


def _source_tree_version() -> str | None:
    """Return the version in pyproject.toml. The installed metadata is only updated by `make setup`."""
    import tomllib
    from pathlib import Path

    try:
        project = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text("utf-8"))["project"]
        return str(project["version"]) if project["name"] == DISTRIBUTION else None
    except OSError, ValueError, KeyError:
        return None
