//! TLS of the gateway's client sockets, above a plain asyncio transport.

#[cfg_attr(not(feature = "tls"), path = "without_rustls.rs")]
pub(crate) mod session;
#[cfg(feature = "tls")]
mod shared_ticketer;
pub(crate) mod stream;
