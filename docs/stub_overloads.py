"""Extension of Griffe, which reads the source for the Python reference."""

from __future__ import annotations

from typing import Any

import griffe


class StubOverloads(griffe.Extension):
    """Shows methods that have only overloads, as in a stub. Griffe leaves out a method without an implementation."""

    def on_class_members(self, *, cls: griffe.Class, **_: Any) -> None:
        for name, overloads in cls.overloads.items():
            if overloads and name not in cls.members:
                cls.set_member(name, overloads[0])  # the stubs document the first overload, which is the usual call
