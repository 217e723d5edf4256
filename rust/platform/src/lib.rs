//! System calls that only Linux has, and their fallbacks for other POSIX systems, such as macOS. No other crate of the product
//! depends on the operating system. `palaver.base.net.platform` does the same for Python.
//!
//! | purpose | Linux | fallback |
//! |---|---|---|
//! | waking a poll | `eventfd` | a pair of sockets |
//! | writes to many sockets | io_uring | a loop of `send` |
//! | batches of datagrams | `sendmmsg`, `recvmmsg`, UDP GSO | loops of `sendmsg` and `recvmsg` |
//! | choice among the sockets of one port | a BPF program | the kernel's choice |
//! | backlog and drops of a UDP socket | `SIOCGSTAMP`, `SO_MEMINFO` | none |
//! | end of a silent TCP connection | `TCP_USER_TIMEOUT` | the kernel's own timeout |
//! | short send queue of a TCP connection | `TCP_NOTSENT_LOWAT` | the socket's buffer |
//! | writes to a closed socket | `MSG_NOSIGNAL` | none, because Python ignores SIGPIPE |
//! | precise timers | `timerfd` | the timeout of the poll |

mod batch_sender;
pub mod bpf;
mod selection;
mod signal;
mod sockets;
mod timer;

pub use batch_sender::{BatchSender, MAX_BATCH, SocketWrite};
pub use signal::Signal;
pub use sockets::{
    MessageHeader, UDP_SEGMENT, dropped_datagrams, last_arrival, limit_unsent_bytes, receive_messages, send_flags,
    send_messages, set_option, set_write_timeout, supports_segmentation,
};
pub use timer::{Timer, monotonic};
