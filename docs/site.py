"""Build of the documentation as a website with search: python docs/site.py site.

The pages are the Markdown files of the repository. Links work in both places: each linked file outside docs/, such as a settings
file or a source file, gets a page on the website. reference.py adds the Python reference.
"""

import re
import shutil
import subprocess
import sys
from os.path import relpath
from pathlib import Path
from tempfile import TemporaryDirectory

import reference

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
PAGES = {
    ROOT / "README.md": "index.md",
    ROOT / "CHANGELOG.md": "changelog.md",
    ROOT / "CONTRIBUTING.md": "contributing.md",
    ROOT / "SECURITY.md": "security.md",
    ROOT / "examples/README.md": "examples.md",
    DOCS / "README.md": "manual.md",
}
"""Paths on the website for pages outside docs/, and for the manual's index, which would replace the start page."""

REFERENCES = {ROOT / "python/palaver/core/_native.pyi": "python/core.md"}
"""Pages of the Python reference that stand in for a linked source file."""

MOVED = {
    "capacity": "load-testing",
    "coming-from-peerjs-or-mediasoup": "coming-from-peerjs",
    "internals/benchmarks": "benchmarks",
    "internals/conformance": "internals/reliability",
    "internals/files": "architecture",
    "internals/measuring": "benchmarks",
    "trying": "installing",
}
"""Current pages of the site by former page, for links from elsewhere. A former page may remain in docs/ as a pointer."""

_LINK = re.compile(r"(?<=\]\()(?![a-z]+:|#)([^)#\s]+)")


class Pages:
    """Pages of the website. `lay_out` writes a page and all linked files, each once."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._done: set[Path] = set()

    def lay_out(self, source: Path) -> str:
        """Write the page of a file unless it exists, and return the path of the page."""
        if source in REFERENCES:
            return REFERENCES[source]
        place = self._place(source)
        if source not in self._done:
            self._done.add(source)
            target = self._folder / place
            target.parent.mkdir(parents=True, exist_ok=True)
            if source.suffix in (".svg", ".jpg"):
                shutil.copy(source, target)
            else:
                target.write_text(self._page(source, place))
        return place

    def add(self, place: str, text: str) -> None:
        """Write a page that has no file in the repository."""
        target = self._folder / place
        target.parent.mkdir(exist_ok=True)
        target.write_text(text)

    def _place(self, source: Path) -> str:
        if source in PAGES:
            return PAGES[source]
        if source.is_relative_to(DOCS):
            return str(source.relative_to(DOCS))
        return f"source/{source.relative_to(ROOT)}{'/index' if source.is_dir() else ''}.md"

    def _page(self, source: Path, place: str) -> str:
        if source.suffix == ".md":
            return self._linked(source.read_text(), source.parent, place)
        title = f"# {source.relative_to(ROOT)}\n\n"
        if source.is_dir():
            files = sorted(each for each in source.iterdir() if each.is_file())
            return title + self._linked("\n".join(f"- [{each.name}]({each.name})" for each in files), source, place)
        language = {".pyi": "python", ".service": "ini", ".socket": "ini"}.get(source.suffix, source.suffix[1:])
        return f"{title}````{language}\n{source.read_text()}\n````\n"

    def _linked(self, text: str, folder: Path, place: str) -> str:
        def moved(link: re.Match[str]) -> str:
            target = (folder / link[1]).resolve()
            if not target.exists():
                raise SystemExit(f"{place}: there is no {link[1]}")
            return relpath(self.lay_out(target), Path(place).parent)

        return _LINK.sub(moved, text)


def redirect(site: Path, former: str, current: str) -> None:
    """Write a page that leads from the address of a former page to the current one."""
    (site / former).mkdir(parents=True)
    link = relpath(current, former)
    (site / former / "index.html").write_text(
        f'<!doctype html><meta http-equiv="refresh" content="0; url={link}/"><a href="{link}/">Moved</a>\n'
    )


def list_manual() -> list[Path]:
    """Return the pages in docs/, without the pointers that former pages have left."""
    pointers = {DOCS / f"{former}.md" for former in MOVED}
    return sorted(set(DOCS.rglob("*.md")) - pointers)


def main(site: Path) -> None:
    with TemporaryDirectory() as work:
        pages = Pages(Path(work) / "pages")
        for each in (*PAGES, *list_manual()):
            pages.lay_out(each)
        for package, names in reference.read_packages().items():
            pages.add(f"python/{package.removeprefix('palaver.')}.md", reference.render_page(package, names))
            reference.copy_package(package, Path(work) / "source")
        for name in ("site.toml", "griffe_extensions.py"):
            shutil.copy(DOCS / name, work)
        subprocess.run(
            [sys.executable, "-m", "zensical", "build", "--strict", "--config-file", "site.toml"], cwd=work, check=True
        )
        for former, current in MOVED.items():
            redirect(Path(work) / "site", former, current)
        shutil.rmtree(site, ignore_errors=True)
        shutil.move(Path(work) / "site", site)
    print(f"to read the site: python3 -m http.server --directory {site}, and open http://localhost:8000")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
