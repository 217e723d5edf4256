"""Exceptions cross process boundaries, as in multiprocessing and task queues."""

import inspect
import pickle
from urllib.error import URLError

import pytest

from compat.surface import PACKAGES, exported
from palaver.protocol.errors import NodeBusyError, ProtocolError

PUBLIC = {
    value
    for package in PACKAGES
    for value in exported(package).values()
    if inspect.isclass(value) and issubclass(value, Exception)
}
ARGUMENTS = {
    "AdminError": (404, "not_found", "no such room"),
    "AdminUnreachable": ("http://127.0.0.1:7881", URLError(ConnectionRefusedError(111, "Connection refused"))),
    "ChannelError": ("not_open", "no peer"),
    "ConnectionLost": (4500, "kicked"),
    "FrameError": ("a rule", 1002),
    "MessageSizeError": ("a rule", 1009),
    "NodeBusyError": (250,),
    "PartialListWarning": ("rooms", [], [{"id": "1f", "name": "b"}]),
    "PeerRefused": ("busy", "in a call", {"until": 3}),
    "ProtocolError": ("forbidden", "not yours"),
    "RequestRefused": ("join", 1, "full", {"reason": "room_full", "retry": "same", "afterMs": 5}),
}


@pytest.mark.parametrize("kind", sorted(PUBLIC | {ProtocolError, NodeBusyError}, key=lambda kind: kind.__name__))
def test_exception_keeps_its_class_message_and_attributes_through_pickle(kind) -> None:
    error = kind(*ARGUMENTS.get(kind.__name__, ("a message",)))
    error.add_note("a note")
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), copy.args, repr(vars(copy))) == (kind, str(error), error.args, repr(vars(error)))
