"""A complete node: creation of its parts, monitoring, and shutdown.

SignalingNode is imported on first use, because commands that only need other modules should start fast.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from palaver.node.node import QUICK_CLOSE_SECONDS as QUICK_CLOSE_SECONDS
    from palaver.node.node import TICK_SECONDS as TICK_SECONDS
    from palaver.node.node import SignalingNode as SignalingNode
else:
    from palaver.base.lazy_imports import lazy_getattr

    __getattr__ = lazy_getattr({"palaver.node.node": ["QUICK_CLOSE_SECONDS", "SignalingNode", "TICK_SECONDS", "log"]})
