"""Palaver: a distributed WebRTC signaling node."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    __version__: str
else:
    from palaver.base.version import __getattr__ as __getattr__  # for __version__
