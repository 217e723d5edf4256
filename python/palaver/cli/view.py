"""Printing of a table from the admin API: as JSON, as plain text, or live on a terminal."""

import sys
import textwrap
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from palaver.base.text.printable import printable
from palaver.cli.columns import MARGIN, Row, TableLayout
from palaver.cli.output import is_drawable, pause_output, print_error, print_json, print_result, print_text

if TYPE_CHECKING:
    from rich.console import Group


class TableView(NamedTuple):
    """Result of a command that prints a table, with the data for both JSON and text output."""

    value: Any
    """Data that --json prints in place of the table."""
    columns: TableLayout
    rows: Sequence[Row]
    title: str = ""
    """Title above the table on a terminal. Omitted in pipes."""
    head: str = ""
    """Summary line above the table, both on a terminal and in pipes."""
    remark: str = ""
    """Note for stderr, such as why the table is empty or incomplete."""

    def plain(self) -> str:
        """Return text for pipes. Headings are omitted if there are no rows."""
        table = self.columns.plain(self.rows) if self.rows else ""
        return "\n".join(filter(None, (printable(self.head), table)))

    def rich(self, width: int, lines: int | None = None) -> Group:
        """Return a renderable for a terminal of `width` columns and, if given, `lines` rows."""
        from rich.console import Group
        from rich.text import Text

        head = textwrap.wrap(printable(self.head), max(20, width - MARGIN))
        left = None if lines is None else lines - len(head)
        return Group(*map(Text, head), self.columns.table(self.rows, width, left, self.title))


def show(view: TableView, *, json: bool) -> None:
    if json:
        print_json(view.value)
    elif sys.stdout.isatty() and view.rows:
        from rich.console import Console

        console = Console()
        console.print(view.rich(console.width))
    elif text := view.plain():
        print_text(text)
    if view.remark:
        print_error(f"palaver: {printable(view.remark)}")


def show_or_watch(query: Callable[[], TableView], *, live: bool, every: float, json: bool) -> None:
    """Print the result of `query` once or, with `live`, every `every` seconds."""
    if live:
        watch(query, every, json=json)
    else:
        show(query(), json=json)


def watch(query: Callable[[], TableView], every: float, *, json: bool) -> None:
    """Call `query` and print the result every `every` seconds until Ctrl-C. On a terminal, the table is redrawn in place."""
    try:
        if json or not is_drawable():
            while True:
                view = query()
                print_result(view.value, view.plain() + "\n", json=json)
                pause_output(every)
        from rich.live import Live

        with Live(auto_refresh=False) as live:
            while True:
                view = query()
                width, lines = live.console.size
                live.update(view.rich(width, lines - 1), refresh=True)
                time.sleep(every)
    except KeyboardInterrupt:
        return
