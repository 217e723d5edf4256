//! TLS of the gateway's client sockets, without I/O.

pub(crate) mod origin;
#[cfg_attr(not(feature = "tls"), path = "without_rustls.rs")]
pub(crate) mod session;
#[cfg(feature = "tls")]
mod shared_ticketer;
