//! Outgoing datagrams, stored end to end in one buffer, so that a packet for a thousand receivers allocates nothing.

use std::net::SocketAddr;

use str0m::net::{Protocol, Transmit};

/// A transport address of a peer with the local address that reaches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransportTuple {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Local candidate that the datagrams are sent from.
    pub from: SocketAddr,
    /// Remote address.
    pub to: SocketAddr,
}

/// Queue of outgoing datagrams, in sending order.
#[derive(Default)]
pub struct Outbox {
    bytes: Vec<u8>,
    /// Route of each datagram and the end of its bytes in `bytes`.
    datagrams: Vec<(TransportTuple, usize)>,
    /// Space for one payload before its encryption. All receivers share the space, so that it stays in the processor's cache.
    scratch: Vec<u8>,
}

impl Outbox {
    /// Iterate over all datagrams with their routes.
    pub fn iter(&self) -> impl Iterator<Item = (TransportTuple, &[u8])> {
        let mut start = 0;
        self.datagrams.iter().map(move |&(route, end)| (route, &self.bytes[std::mem::replace(&mut start, end)..end]))
    }

    /// Return the number of datagrams.
    pub fn len(&self) -> usize {
        self.datagrams.len()
    }

    /// Return the total size of the datagrams in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Return whether the outbox has no datagrams.
    pub fn is_empty(&self) -> bool {
        self.datagrams.is_empty()
    }

    /// Remove all datagrams. The caller must do this after sending them.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.datagrams.clear();
    }

    /// Return the last `size` bytes, which are the latest datagram if `size` is its size.
    pub(crate) fn tail(&self, size: usize) -> &[u8] {
        &self.bytes[self.bytes.len() - size..]
    }

    pub(crate) fn push(&mut self, transmit: &Transmit) {
        let route = TransportTuple { protocol: transmit.proto, from: transmit.source, to: transmit.destination };
        self.bytes.extend_from_slice(&transmit.contents);
        self.datagrams.push((route, self.bytes.len()));
    }

    /// Queue a datagram that the callback `write(scratch, out)` builds in place, by appending to `out`. `scratch` is space for the
    /// unencrypted payload. The callback returns None if it has appended nothing.
    pub(crate) fn write<T>(
        &mut self,
        route: TransportTuple,
        write: impl FnOnce(&mut Vec<u8>, &mut Vec<u8>) -> Option<T>,
    ) -> Option<T> {
        let written = write(&mut self.scratch, &mut self.bytes)?;
        self.datagrams.push((route, self.bytes.len()));
        Some(written)
    }
}
