"""Classes of the design that need internal parts tell a program what to use instead."""

import re

import pytest

from palaver import cluster, gateway, signaling
from palaver.app import RunningNode
from palaver.base.construction import obtained_by

PARTS = [name for name in signaling.__all__ if re.search("Handler|Router|Controller|Session", name)]


@pytest.mark.parametrize("name", PARTS)
def test_a_signaling_class_names_embed_and_an_attribute_of_its_node(name: str) -> None:
    with pytest.raises(TypeError, match=rf"^{name} .*embed\(\)") as caught:
        getattr(signaling, name)()
    (attribute,) = re.findall(r"`node\.(\w+)", str(caught.value))
    assert attribute in {*dir(RunningNode), *RunningNode.__annotations__}


@pytest.mark.parametrize("arguments", [(), ("ada",)])
@pytest.mark.parametrize(
    ("cls", "advice"),
    [
        (cluster.Transport, "UdpTransport.open"),
        (cluster.UdpTransport, "UdpTransport.open"),
        (cluster.MemoryTransport, "MemoryNetwork"),
        (gateway.WebSocketConnection, "gateway.accept"),
    ],
)
def test_a_transport_or_connection_names_its_factory(cls: type, advice: str, arguments: tuple) -> None:
    with pytest.raises(TypeError, match=advice):
        cls(*arguments)


def test_a_program_can_subclass_transport() -> None:
    class Named(cluster.Transport):
        def __init__(self, name: str) -> None:
            self.name = name

    assert Named("ada").name == "ada"


def test_an_error_inside_a_constructor_stays_unchanged() -> None:
    @obtained_by("use a factory")
    class Broken:
        def __init__(self) -> None:
            raise TypeError("inside")

    with pytest.raises(TypeError, match=r"^inside$"):
        Broken()
