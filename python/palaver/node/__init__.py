"""A complete node: creation of its parts, monitoring, and shutdown.

SignalingNode is imported on first use, because commands that only need other modules should start fast.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from palaver.node.node import SignalingNode as SignalingNode
else:
    from palaver.base.lazy_imports import lazy_getattr

    __getattr__ = lazy_getattr({"palaver.node.node": ["SignalingNode"]})
