//! Sockets of the gateway's clients. A `HandshakePool` has a socket until its request shows which worker serves it, and then a
//! `SocketStream` in that worker.

pub(crate) mod half_open;
pub(crate) mod handshake_pool;
mod new_socket;
pub(crate) mod room_hint;
pub(crate) mod socket_poller;
pub(crate) mod socket_stream;
mod worker_inbox;
