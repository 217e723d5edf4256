//! Buffer that holds video packets until their frame is complete, so that the frame is sent to each subscriber in one UDP GSO message.
//!
//! No receiver can show a frame before its last packet, so waiting for that packet does not delay the video. The kernel takes several
//! packets as one message only if they have equal sizes (UDP GSO), so packets that are slightly shorter than the others are padded.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::packet::Packet;
use crate::tracks::Section;

/// Maximum time that a packet waits for the end of its frame.
const MAX_WAIT: Duration = Duration::from_millis(3);
/// Maximum number of packets buffered for one frame, which is what fits into one UDP GSO message.
const MAX_PACKETS: usize = 48;
/// Maximum padding of one packet, in bytes. Browsers split a frame into parts that differ by the size of some header extensions.
const MAX_PADDING: usize = 32;

/// Incomplete frames, at most one for each simulcast layer of each source.
#[derive(Default)]
pub(crate) struct PendingFrames {
    /// The frames in the order of their first packets.
    frames: Vec<PendingFrame>,
}

struct PendingFrame {
    due: Instant,
    /// Packets in the order of their arrival, at least one.
    packets: Vec<Packet>,
}

/// Packets of one layer that are forwarded together, at least one.
pub(crate) enum ReadyPackets {
    /// Packet that has not waited, and needs no list on the heap.
    Single([Arc<Packet>; 1]),
    Frame(Vec<Arc<Packet>>),
}

impl ReadyPackets {
    pub(crate) fn as_slice(&self) -> &[Arc<Packet>] {
        match self {
            Self::Single(packet) => packet,
            Self::Frame(packets) => packets,
        }
    }
}

impl PendingFrames {
    /// Add a packet. Return the packets to forward now if the packet ends its frame or `may_wait` is false.
    pub(crate) fn push(&mut self, packet: Packet, may_wait: bool, now: Instant) -> Option<ReadyPackets> {
        let is_last = !may_wait || packet.ends_frame();
        let is_same_layer = |first: &Packet| (first.source, first.layer) == (packet.source, packet.layer);
        match self.frames.iter().position(|frame| is_same_layer(&frame.packets[0])) {
            Some(index) => {
                let packets = &mut self.frames[index].packets;
                packets.push(packet);
                (is_last || packets.len() == MAX_PACKETS).then(|| self.take(index))
            }
            None if is_last => Some(ReadyPackets::Single([Arc::new(packet)])),
            None => {
                self.frames.push(PendingFrame { due: now + MAX_WAIT, packets: vec![packet] });
                None
            }
        }
    }

    /// Return the time at which `pop_due` has the next frame.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.frames.first().map(|frame| frame.due)
    }

    /// Remove and return the packets of a frame whose last packet has not arrived in time.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<ReadyPackets> {
        (self.deadline()? <= now).then(|| self.take(0))
    }

    /// Iterate over the waiting packets of a source.
    pub(crate) fn packets_of(&mut self, source: Section) -> impl Iterator<Item = &mut Packet> {
        self.frames.iter_mut().flat_map(|frame| &mut frame.packets).filter(move |packet| packet.source == source)
    }

    /// Drop the waiting packets of a source.
    pub(crate) fn remove(&mut self, source: Section) {
        self.frames.retain(|frame| frame.packets[0].source != source);
    }

    fn take(&mut self, index: usize) -> ReadyPackets {
        let mut packets = self.frames.remove(index).packets;
        let largest = packets.iter().map(|packet| packet.payload.len()).max().unwrap_or(0);
        // The last datagram of a message may be shorter than the others.
        for packet in packets.iter_mut().rev().skip(1) {
            let missing = largest - packet.payload.len();
            packet.padding = if missing <= MAX_PADDING { missing as u8 } else { 0 };
        }
        ReadyPackets::Frame(packets.into_iter().map(Arc::new).collect())
    }
}
