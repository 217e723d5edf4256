//! Signal with which other threads interrupt the poll of the node's thread.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use palaver_fork::ParentOnly;
use rustix::event::{EventfdFlags, eventfd};

/// Eventfd that works like `mio::Waker`, which hides its descriptor and would therefore be inherited by forked children.
#[derive(Debug)]
pub(crate) struct Waker(ParentOnly<OwnedFd>);

impl Waker {
    pub(crate) fn new(registry: &Registry, token: Token) -> io::Result<Self> {
        let signal = ParentOnly::open(|| eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC))?;
        registry.register(&mut SourceFd(&signal.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Self(signal))
    }

    /// Cause a poll event. The counter is never read: polling is edge-triggered, and 64 bits do not overflow.
    pub(crate) fn wake(&self) -> io::Result<()> {
        rustix::io::write(&*self.0, &1_u64.to_ne_bytes())?;
        Ok(())
    }
}
