"""Lower limit of the cost of sending 2 KB to another process: encrypt, send, receive and decrypt full packets, and nothing else.

python benches/link_floor.py   # prints the processor time of both processes together, in microseconds
"""

from __future__ import annotations

import os
import select
import socket
import sys
import time
from resource import RUSAGE_CHILDREN, getrusage

from palaver.core import KeyManager, PairwiseLinks
from palaver.links.port import MAX_MESSAGE_BYTES
from palaver.native import EncryptedLinkPipe

SIZE = 2200
"""Size of an event with a session description of 2 KB, in bytes."""
TOGETHER, TIMES = 256, 400


def pipe_over(out: socket.socket, into: socket.socket) -> EncryptedLinkPipe:
    """Create a link to the process at the other end of two connections."""
    pairwise = PairwiseLinks(KeyManager())
    out.sendall(pairwise.hello)
    node = pairwise.establish(into.recv(len(pairwise.hello), socket.MSG_WAITALL))
    out.sendall(b".")
    into.recv(1)  # the other process can decrypt packets from now on
    for connection in (out, into):
        connection.setblocking(False)
    return EncryptedLinkPipe(pairwise, node, (out.fileno(), 0), (into.fileno(), 0), MAX_MESSAGE_BYTES, lambda: None)


def main() -> None:
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})  # the core that the nodes of compare_rooms.py share
    with socket.create_server(("127.0.0.1", 0)) as server:
        ours = [socket.create_connection(server.getsockname()) for _ in range(2)]
        theirs = [server.accept()[0] for _ in range(2)]
    before = time.process_time()
    child = os.fork()
    out, into = ours if child else reversed(theirs)
    pipe, poll = pipe_over(out, into), select.epoll()
    poll.register(into, select.EPOLLIN)
    for turn in range(1, TIMES + 1):
        if child:
            for _ in range(TOGETHER):
                pipe.put(bytes(SIZE))
            while not pipe.write():
                poll.poll(0.001)
        wanted = turn if child else turn * TOGETHER
        while pipe.messages_in < wanted:
            poll.poll()
            pipe.read()
        if not child:
            pipe.put(b".")
            pipe.write()
    if not child:
        os._exit(0)
    os.waitpid(child, 0)
    child_used = getrusage(RUSAGE_CHILDREN)
    used = time.process_time() - before + child_used.ru_utime + child_used.ru_stime
    sys.stdout.write(f"{used / TOGETHER / TIMES * 1e6:.1f}\n")


if __name__ == "__main__":
    main()
