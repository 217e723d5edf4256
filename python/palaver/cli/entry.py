"""Entry point of the process, which sets up signal handling before slow imports."""

import gc
import os
import signal
import sys
from collections.abc import Sequence
from typing import Final

from palaver.cli.stop_signals import process_stop

YOUNG_OBJECTS: Final = 10_000
"""Number of new objects before a garbage collection. With Python's default of 700, imports take a fifth longer."""
SYSTEM_AUTHORITIES: Final = {"SSL_CERT_FILE": "/etc/ssl/certs/ca-certificates.crt", "SSL_CERT_DIR": "/etc/ssl/certs"}
"""Debian's certificate authorities, by the variable that OpenSSL reads."""


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the command line and exit with 0 (success), 1 (failure), or 2 (invalid arguments or settings)."""
    command_line = sys.argv[1:] if arguments is None else arguments
    if arguments is None:  # a program that passes arguments has its own settings
        gc.set_threshold(YOUNG_OBJECTS)
        _trust_system_authorities()
    if command_line and command_line[0] in ("dev", "serve"):
        process_stop.install_handlers()  # a process with id 1 ignores these signals without a handler
        process_stop.ends_process = True
    if command_line and command_line[0] == "serve":  # SIGHUP remains pending until the node can reload its settings
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP})

    try:
        from palaver.cli.app import main as run
    except ModuleNotFoundError as error:
        sys.exit(
            f"palaver: {error.name} is not installed. The command needs all dependencies of palaver: install it without --no-deps"
        )
    if arguments is None:
        from palaver.cli.disk_watchdog import start_disk_watchdog

        start_disk_watchdog()
    run(arguments)


def _trust_system_authorities() -> None:
    """Make the system's authorities the default of a Python that has its own list, as conda-forge's does.

    That list lacks the machine's private authorities. A variable in the unit would not reach commands such as `palaver doctor`.
    """
    if os.path.lexists(f"{sys.base_prefix}/ssl/cert.pem") and all(map(os.path.exists, SYSTEM_AUTHORITIES.values())):
        for name, path in SYSTEM_AUTHORITIES.items():
            os.environ.setdefault(name, path)
