"""Pages of the list of PeerJS and y-webrtc clients: their cost, and their merge across nodes."""

from typing import Any
from unittest.mock import Mock

import msgspec

from palaver.admin.api import merge_pages
from palaver.admin.operation import OperationCall
from palaver.admin.relay_clients import MAX_PAGE_WORK, RelayClient, RelayClientPage, RelayClientQuery, RelayClientsApi
from palaver.admin.schemas import NodeRef
from palaver.cluster.links.port import MAX_MESSAGE_BYTES


class Node:
    def __init__(self, name: str, *names: list[str]) -> None:
        self.ref = NodeRef(name, name)
        self.clients = {
            number: RelayClient("y-webrtc", "app", topics, "192.0.2.1", "", 0) for number, topics in enumerate(names)
        }
        self.examined = 0
        self._api = RelayClientsApi(self.clients, self._describe, Mock(this_node=lambda: self.ref))

    def _describe(self, number: int) -> RelayClient:
        self.examined += 1
        return self.clients[number]

    def page(self, **query: Any) -> RelayClientPage:
        return self._api.list_clients(OperationCall({}, RelayClientQuery(**query), None))


def all_pages(nodes: list[Node], limit: int = 100, **query: Any) -> list[list[str]]:
    """Return the first name of each client, page by page."""
    pages, cursor = [], ""
    while cursor is not None:
        page = merge_pages([(node.ref, node.page(limit=limit, cursor=cursor, **query)) for node in nodes], [], limit)
        pages.append([client.names[0] for client in page.clients])
        cursor = page.cursor
    return pages


def test_pages_of_several_nodes_have_each_client_once() -> None:
    nodes = [Node(name, *([f"{name}{number}"] for number in range(size))) for name, size in (("a", 3), ("b", 4))]
    assert all_pages(nodes, limit=3) == [["a0", "b0", "a1"], ["b1", "a2", "b2"], ["b3"]]


def test_page_continues_after_a_client_that_has_left() -> None:
    node = Node("a", ["one"], ["two"], ["three"])
    cursor = node.page(limit=2).cursor
    del node.clients[0], node.clients[1]
    assert [client.names for client in node.page(cursor=cursor).clients] == [["three"]]


def test_search_examines_a_bounded_number_of_clients_and_continues_after_empty_pages() -> None:
    many, few = Node("a", *[["hay"]] * MAX_PAGE_WORK, ["hay", "a NEEDLE"]), Node("b", ["needle"])
    assert (many.page(search="needle").clients, many.examined) == ([], MAX_PAGE_WORK // 2)
    assert all_pages([many, few], search="Needle") == [["needle"], [], ["a NEEDLE"]]


def test_page_of_clients_with_the_longest_topics_fits_into_a_message_between_nodes() -> None:
    for count in 20, 1000:
        page = Node("a", *[["\x01" * 1024] * count] * 1000).page(limit=1000)
        assert (len(page.clients[0].names), page.clients[0].name_count) == (20, count)
        assert len(msgspec.json.encode(page)) < MAX_MESSAGE_BYTES
