"""Fixtures for the tests of an application. Every run of pytest loads this module, so the node is imported late."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from palaver.app import App, RunningNode
    from palaver.settings.embedded import GivenSettings


@pytest.fixture
def palaver_app() -> App | None:
    """Provide the App of `palaver_node`. Override this fixture to return yours."""
    return None


@pytest.fixture
def palaver_settings() -> GivenSettings:
    """Provide the settings of `palaver_node`, as for `embed`. Override this fixture to change them."""
    return None


@pytest.fixture
def palaver_node(palaver_app: App | None, palaver_settings: GivenSettings) -> Iterator[RunningNode]:
    """Provide a real node on free ports, on a thread of its own. Its `admin` can be awaited on any event loop."""
    from palaver.app.node_thread import node_on_thread

    with node_on_thread(palaver_app, palaver_settings) as node:
        yield node
