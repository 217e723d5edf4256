"""The link that `palaver invite` prints leads to where people open the page, not to where the command reaches the node."""

from typing import Any

import pytest

from palaver.cli.invite import find_meeting_page
from palaver.cli.local_node import LocalNodeClient


class Told(LocalNodeClient):
    """A node that has these settings."""

    def __init__(self, demo: bool, gateway: str) -> None:
        super().__init__("http://127.0.0.1:7881", "token")
        self._settings = {"http": {"demo": demo}, "gateway": {"url": gateway, "host": "0.0.0.0"}}

    def get(self, path: str, **query: object) -> Any:
        return {"settings": self._settings, "gateway": "ws://127.0.0.1:7880/v1"}


@pytest.mark.parametrize(
    ("demo", "gateway", "page"),
    [
        (True, "", "http://127.0.0.1:7881/"),
        (True, "wss://call.example.org/v1", "https://call.example.org/"),
        (True, "wss://192.0.2.7:7881/v1", "https://192.0.2.7:7881/"),
        (True, "ws://localhost:8080/v1", "http://localhost:8080/"),
        (False, "wss://call.example.org/v1", None),
    ],
)
def test_invite_link_uses_the_public_address_of_the_gateway(demo: bool, gateway: str, page: str | None) -> None:
    assert find_meeting_page(Told(demo, gateway)) == page
