//! New sockets of the gateway, from their accept until their request shows which worker serves them.

pub(crate) mod half_open;
pub(crate) mod handshake_pool;
mod new_socket;
pub(crate) mod room_hint;
mod worker_inbox;
