//! Signal with which other threads interrupt the poll of the node's thread.

use std::io;
use std::os::fd::AsRawFd;

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use palaver_platform::Signal;

/// Signal that works like `mio::Waker`, which hides its descriptor and would therefore be inherited by forked children.
#[derive(Debug)]
pub(crate) struct Waker(Signal);

impl Waker {
    pub(crate) fn new(registry: &Registry, token: Token) -> io::Result<Self> {
        let signal = Signal::new()?;
        registry.register(&mut SourceFd(&signal.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Self(signal))
    }

    /// Cause a poll event. The signal stays set, because polling is edge-triggered.
    pub(crate) fn wake(&self) {
        self.0.set();
    }
}
