//! Thread and sockets of the STUN and TURN server. The server has its own thread, because a stall of Python's event loop would be audible.

mod driver;
mod engine_sockets;
mod reactor;
mod stream;
mod streams;
mod wakeups;

pub use driver::{Driver, Report, Stopped};
pub use stream::Cipher;
pub use streams::HalfOpenLimits;
