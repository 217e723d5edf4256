//! Descriptor by which one thread wakes the poll of another.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::net::UnixDatagram;

use palaver_fork::ParentOnly;

/// Descriptor that is readable from `set` until `clear`. Forked children do not inherit the descriptor.
#[derive(Debug)]
pub struct Signal {
    reader: ParentOnly<OwnedFd>,
    /// Other end of the pair of sockets, or None for an eventfd.
    writer: Option<ParentOnly<UnixDatagram>>,
}

impl Signal {
    /// Create a signal that is not set.
    pub fn new() -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        if crate::selection::is_linux() {
            use rustix::event::{EventfdFlags, eventfd};
            let reader = ParentOnly::open(|| eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC))?;
            return Ok(Self { reader, writer: None });
        }
        let (reader, writer) = UnixDatagram::pair()?;
        let reader = ParentOnly::open(|| reader.set_nonblocking(true).map(|()| reader.into()))?;
        let writer = ParentOnly::open(|| writer.set_nonblocking(true).map(|()| writer))?;
        Ok(Self { reader, writer: Some(writer) })
    }

    /// Return whether this process is a fork of the one that created the signal.
    pub fn is_forked(&self) -> bool {
        self.reader.is_forked()
    }

    /// Make the descriptor readable. An edge-triggered poll gets an event even if the signal is set already.
    pub fn set(&self) {
        if self.writer.is_some() {
            self.clear(); // a full socket would cause no event
        }
        let writer = self.writer.as_ref().map_or(self.reader.as_fd(), |writer| writer.as_fd());
        let _ = rustix::io::write(writer, &1_u64.to_ne_bytes()); // fails only if the descriptor is readable anyway
    }

    /// Make the descriptor unreadable.
    pub fn clear(&self) {
        while matches!(rustix::io::read(self, &mut [0; 8]), Ok(1..)) && self.writer.is_some() {}
    }
}

impl AsFd for Signal {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.reader.as_fd()
    }
}

impl AsRawFd for Signal {
    fn as_raw_fd(&self) -> RawFd {
        self.reader.as_raw_fd()
    }
}
