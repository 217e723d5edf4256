//! Payloads that pass between the engine and the application without an allocation for each.

use std::ops::Range;
use std::sync::Arc;

/// Received message. A message of one or two fragments can stay in the packet that has brought it.
#[derive(Debug, Clone)]
pub struct Payload(Storage);

#[derive(Debug, Clone)]
enum Storage {
    Owned(Vec<u8>),
    Shared(Arc<[u8]>, [Range<u32>; 2]),
}

impl Payload {
    /// Return the two parts whose concatenation is the message.
    pub fn parts(&self) -> [&[u8]; 2] {
        match &self.0 {
            Storage::Owned(bytes) => [bytes, &[]],
            Storage::Shared(packet, ranges) => {
                ranges.each_ref().map(|range| &packet[range.start as usize..range.end as usize])
            }
        }
    }

    /// Return the size in bytes.
    pub fn len(&self) -> usize {
        match &self.0 {
            Storage::Owned(bytes) => bytes.len(),
            Storage::Shared(_, [first, second]) => first.len() + second.len(),
        }
    }

    /// Return whether the message has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Convert the message to contiguous bytes.
    pub fn into_vec(self) -> Vec<u8> {
        match self.0 {
            Storage::Owned(bytes) => bytes,
            Storage::Shared(..) => self.parts().concat(),
        }
    }

    /// Remove the first `count` bytes, which must exist.
    pub(super) fn skip(&mut self, count: usize) {
        match &mut self.0 {
            Storage::Owned(bytes) => drop(bytes.drain(..count)),
            Storage::Shared(_, [first, second]) => {
                let of_first = count.min(first.len());
                first.start += of_first as u32;
                second.start += (count - of_first) as u32;
            }
        }
    }

    /// Append a copy of a fragment.
    pub(super) fn append(&mut self, fragment: &[u8]) {
        match &mut self.0 {
            Storage::Owned(bytes) => bytes.extend_from_slice(fragment),
            Storage::Shared(..) => {
                let [first, second] = self.parts();
                *self = [first, second, fragment].concat().into();
            }
        }
    }

    /// Append a fragment that lies within `packet`, if possible by keeping the packet instead of a copy.
    pub(super) fn append_shared(&mut self, packet: &Arc<[u8]>, fragment: &[u8]) {
        let start = (fragment.as_ptr().addr() - packet.as_ptr().addr()) as u32; // a packet has at most 1 MiB
        let range = start..start + fragment.len() as u32;
        match &mut self.0 {
            Storage::Owned(bytes) if bytes.is_empty() => self.0 = Storage::Shared(Arc::clone(packet), [range, 0..0]),
            Storage::Shared(own, [_, second]) if Range::is_empty(second) && Arc::ptr_eq(own, packet) => *second = range,
            _ => self.append(fragment),
        }
    }
}

impl Default for Payload {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Storage::Owned(bytes))
    }
}

impl<T: AsRef<[u8]> + ?Sized> PartialEq<T> for Payload {
    fn eq(&self, other: &T) -> bool {
        let [first, second] = self.parts();
        other.as_ref().strip_prefix(first) == Some(second)
    }
}

impl PartialEq for Payload {
    fn eq(&self, other: &Self) -> bool {
        *self == other.parts().concat()
    }
}

impl Eq for Payload {}

/// Messages to send, one after another in one buffer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackedPayloads {
    bytes: Vec<u8>,
    sizes: Vec<usize>,
}

impl PackedPayloads {
    /// Create an empty buffer with room for `bytes` bytes.
    pub fn with_capacity(bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), sizes: Vec::new() }
    }

    /// Return whether a message of `size` bytes fits without moving the others.
    pub fn has_room(&self, size: usize) -> bool {
        self.bytes.len() + size <= self.bytes.capacity()
    }

    /// Free the unused room.
    pub fn shrink_to_fit(&mut self) {
        self.bytes.shrink_to_fit();
    }

    /// Append a message.
    pub fn push(&mut self, payload: &[u8]) {
        self.bytes.extend_from_slice(payload);
        self.sizes.push(payload.len());
    }

    /// Iterate over the messages in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        let mut end = 0;
        self.sizes.iter().map(move |size| {
            end += size;
            &self.bytes[end - size..end]
        })
    }
}

impl From<Vec<u8>> for PackedPayloads {
    fn from(payload: Vec<u8>) -> Self {
        Self { sizes: vec![payload.len()], bytes: payload }
    }
}
