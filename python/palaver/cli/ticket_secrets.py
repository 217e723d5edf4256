"""Secrets with which all workers of a supervisor encrypt TLS session tickets, so that a client resumes at any worker."""

import asyncio
import mmap
import os
from typing import Final

from palaver.base.net.platform import create_shared_memory

SECRET_BYTES: Final = 32
ROTATION_SECONDS: Final = 6 * 3600.0
"""Time for which a secret encrypts new tickets, in seconds, as in rustls. The secret decrypts tickets for twice as long."""


class TicketSecrets:
    """Current and previous secret, in shared memory that workers read by `descriptor`. Needs Linux. Raises OSError.

    For forward secrecy, the secrets never become `bytes`, which could not be overwritten.
    """

    def __init__(self) -> None:
        self._random = open("/dev/urandom", "rb", buffering=0)  # noqa: SIM115 - stays open, so that a rotation cannot fail
        self.descriptor = create_shared_memory(2 * SECRET_BYTES)
        self._memory = mmap.mmap(self.descriptor, 0)
        self._timer: asyncio.TimerHandle | None = None
        self.revoke()

    def rotate(self) -> None:
        """Make the current secret the previous one, and create a new one."""
        self._memory.move(SECRET_BYTES, 0, SECRET_BYTES)
        self._random.readinto(memoryview(self._memory)[:SECRET_BYTES])

    def revoke(self) -> None:
        """Replace both secrets, which invalidates all tickets."""
        self._random.readinto(self._memory)

    def start_rotation(self) -> None:
        """Rotate now, and every ROTATION_SECONDS until `close`. Needs a running event loop."""
        self.rotate()
        self._timer = asyncio.get_running_loop().call_later(ROTATION_SECONDS, self.start_rotation)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._random.close()
        self._memory.close()
        os.close(self.descriptor)
