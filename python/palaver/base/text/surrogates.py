"""Replacement of lone surrogates, which remain when a program splits an emoji, as `"😀".slice(0, 1)` does in JavaScript.

UTF-8 cannot encode lone surrogates. U+FFFD replaces them, as in browsers. `palaver.native.replace_lone_surrogates` does the
same for received messages.
"""

from typing import Any


def replace_surrogates(text: str) -> str:
    """Return the text with lone surrogates replaced by U+FFFD. Surrogate pairs are combined into one character."""
    return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace")


def replace_surrogates_in_json(value: Any) -> Any:
    """Return a JSON value in which `replace_surrogates` was applied to all text."""
    match value:
        case str():
            return replace_surrogates(value)
        case dict():
            return {replace_surrogates_in_json(key): replace_surrogates_in_json(item) for key, item in value.items()}
        case list() | tuple():
            return [*map(replace_surrogates_in_json, value)]
    return value
