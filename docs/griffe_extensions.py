"""Extensions of Griffe, which reads the source for the Python reference."""

from typing import Any

import griffe


class StubOverloads(griffe.Extension):
    """Shows methods that have only overloads, as in a stub. Griffe leaves out a method without an implementation."""

    def on_class_members(self, *, cls: griffe.Class, **_: Any) -> None:
        for name, overloads in cls.overloads.items():
            if overloads and name not in cls.members:
                cls.set_member(name, overloads[0])  # the stubs document the first overload, which is the usual call


class ClassAliases(griffe.Extension):
    """Shows the members of a class under its other names, too. Griffe takes `Old = New` for an attribute, which has none."""

    def on_module_members(self, *, mod: griffe.Module, **_: Any) -> None:
        for name, member in list(mod.members.items()):
            value = member.value if isinstance(member, griffe.Attribute) else None
            if isinstance(value, griffe.ExprName) and isinstance(mod.members.get(value.name), griffe.Class):
                mod.set_member(name, griffe.Class(name, bases=[value], docstring=member.docstring))
