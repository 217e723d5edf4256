"""Text tables for pipes and for terminals of any width."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from palaver.base.text.printable import printable

if TYPE_CHECKING:
    from rich.table import Table

GAP: Final = 2
MARGIN: Final = 4
"""Number of empty columns at the right edge, so that an echoed ^C does not wrap and shift a live table."""

Row = Sequence[str]


class TableLayout(NamedTuple):
    """Columns of a text table, and its rendering. Escapes control characters in cells, which can hold untrusted names."""

    headings: tuple[str, ...]
    right: frozenset[str]
    """Headings of right-aligned columns."""
    optional: tuple[str, ...]
    """Headings of columns to omit on a narrow terminal, in this order. The remaining columns are never truncated."""
    colour: Callable[[str, str], str] = lambda heading, cell: ""
    truncated: frozenset[str] = frozenset()
    """Headings of columns whose cells are truncated to half of the terminal's width."""

    def plain(self, rows: Sequence[Row]) -> str:
        """Return the table as text without colours, for pipes."""
        lines = [self.headings, *([printable(cell) for cell in row] for row in rows)]
        size: Callable[[str], int] = len
        if not all(cell.isascii() for row in lines for cell in row):
            from rich.cells import cell_len as size  # some characters take two columns or none

        widths = [max(map(size, column)) for column in zip(*lines, strict=True)]
        padded = ([cell + " " * (width - size(cell)) for cell, width in zip(row, widths, strict=True)] for row in lines)
        return "\n".join((" " * GAP).join(row).rstrip() for row in padded)

    def table(self, rows: Sequence[Row], width: int, lines: int | None = None, title: str = "") -> Table:
        """Return the table for a terminal of this width. With `lines`, omit rows beyond this height and show their number."""
        from rich.table import Table
        from rich.text import Text

        escaped_rows = [[printable(cell) for cell in row] for row in rows]
        if self.truncated:
            escaped_rows = [self._truncate(row, (width - MARGIN) // 2) for row in escaped_rows]
        columns = self._fitting_columns(escaped_rows, width - MARGIN)
        max_rows = len(escaped_rows) if lines is None else max(1, lines - 1 - bool(title))
        if len(escaped_rows) > max_rows:
            max_rows = max(1, max_rows - 1)
        omitted = len(escaped_rows) - max_rows
        result = Table(
            title=Text(printable(title)) if title else None,
            title_justify="left",
            caption=f"and {omitted} more" if omitted > 0 else None,
            caption_justify="left",
            box=None,
            pad_edge=False,
            padding=(0, GAP, 0, 0),
        )
        for column in columns:
            heading = self.headings[column]
            result.add_column(heading, justify="right" if heading in self.right else "left", no_wrap=True)
        for row in escaped_rows[:max_rows]:
            # Use Text, because brackets in a name would be interpreted as markup.
            result.add_row(*(Text(row[column], self.colour(self.headings[column], row[column])) for column in columns))
        return result

    def _truncate(self, row: Row, max_width: int) -> list[str]:
        from rich.cells import cell_len, set_cell_size

        return [
            set_cell_size(cell, max_width - 1).rstrip() + "…"
            if heading in self.truncated and cell_len(cell) > max_width
            else cell
            for heading, cell in zip(self.headings, row, strict=True)
        ]

    def _fitting_columns(self, escaped_rows: Sequence[Row], width: int) -> list[int]:
        """Return the indexes of the columns to show, after dropping optional columns until the table fits `width`."""
        from rich.cells import cell_len

        widths = [max(map(cell_len, column)) for column in zip(self.headings, *escaped_rows, strict=True)]
        columns = list(range(len(self.headings)))
        for heading in self.optional:
            if sum(widths[column] + GAP for column in columns) - GAP <= width:
                break
            columns.remove(self.headings.index(heading))
        return columns
