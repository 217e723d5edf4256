"""Start-up module that takes from Python the names that macOS lacks, and selects the fallbacks of Palaver."""

import os
import resource
import select
import socket

LINUX_NAMES = {
    os: "eventfd fdatasync memfd_create pidfd_open pipe2 posix_fadvise posix_fallocate sched_getaffinity sched_setaffinity "
    "sched_setscheduler waitid O_TMPFILE SCHED_IDLE",
    resource: "prlimit RUSAGE_THREAD",
    select: "epoll POLLRDHUP",
    socket: "AF_NETLINK MSG_CMSG_CLOEXEC MSG_MORE MSG_NOSIGNAL SOCK_CLOEXEC SOCK_NONBLOCK SO_PEERCRED TCP_CORK "
    "TCP_DEFER_ACCEPT TCP_INFO TCP_KEEPIDLE TCP_QUICKACK TCP_USER_TIMEOUT",
}

os.environ["_PALAVER_POSIX_ONLY"] = "1"
for module, names in LINUX_NAMES.items():
    for name in names.split():
        vars(module).pop(name, None)
        if name in getattr(module, "__all__", ()):
            module.__all__.remove(name)
if hasattr(os, "process_cpu_count"):
    os.process_cpu_count = os.cpu_count  # as Python defines it without sched_getaffinity
