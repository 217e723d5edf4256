"""Messages for invalid values on the command line. Those of Typer come from pydantic, and do not name the value."""

from typing import Any, Final

import typer
from typer.core import TyperGroup

MESSAGES: Final = {
    "int_parsing": "{input!r} is not an integer.",
    "float_parsing": "{input!r} is not a number.",
    "greater_than_equal": "{input} is below the minimum of {ge}.",
    "less_than_equal": "{input} is above the maximum of {le}.",
    "value_error": "{error}",
}
"""Message templates by the type of pydantic's error."""


class CommandGroup(TyperGroup):
    """Group of commands that rewrites the errors for invalid values of all its subcommands."""

    def invoke(self, ctx: Any) -> Any:
        try:
            return super().invoke(ctx)
        except typer.BadParameter as error:
            if (list_errors := getattr(error.__cause__, "errors", None)) is not None:
                first = list_errors()[0]
                if template := MESSAGES.get(first["type"]):
                    error.message = template.format(input=first["input"], **first.get("ctx", {}))
            raise
