//! Joining of the successive SSRCs of one layer into one RTP stream.
//!
//! A sender that restarts begins with random numbers (RFC 3550 § 5.1). They are replaced where the packets enter the node, so that
//! caches, pipes and subscribers see only a key frame.

use std::sync::Arc;
use std::time::Instant;

use crate::packet::Packet;
use crate::rtp_rewriter::ticks;

/// Renumbering of a layer's packets. Those of the first SSRC stay unchanged.
#[derive(Default)]
pub(crate) struct Splicer {
    state: State,
    /// Numbers of the newest packet, after renumbering.
    newest: Numbers,
    /// Capture time that belongs to `newest.time`, or None before the first packet.
    captured: Option<Instant>,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Original,
    /// A new SSRC has not sent a key frame yet. Packets before its sequence number `from` have been dropped.
    AwaitingKeyframe { from: u64 },
    /// Packets get `offsets` added, from the sequence number `from` on.
    Shifted { from: u64, offsets: Numbers },
}

/// Sequence number, RTP timestamp, picture id, TL0PICIDX, and frame number of the dependency descriptor.
#[derive(Clone, Copy, Default)]
struct Numbers {
    seq: u64,
    time: u32,
    picture: u16,
    base: u8,
    frame: u16,
}

impl Splicer {
    /// Record that the following packets have another SSRC.
    pub(crate) fn restart(&mut self) {
        self.state = State::AwaitingKeyframe { from: 0 };
    }

    pub(crate) fn awaits_keyframe(&self) -> bool {
        matches!(self.state, State::AwaitingKeyframe { .. })
    }

    /// Renumber a packet. Return false if the packet precedes the first key frame of a new SSRC, and must be dropped.
    pub(crate) fn renumber(&mut self, packet: &mut Packet) -> bool {
        if let State::AwaitingKeyframe { from } = &mut self.state {
            if !packet.starts_keyframe || packet.seq < *from {
                *from = packet.seq.max(*from);
                return false;
            }
            self.state = State::Shifted { from: packet.seq, offsets: self.offsets_for(packet) };
        }
        if let State::Shifted { from, offsets } = self.state {
            if packet.seq < from {
                return false;
            }
            offsets.add_to(packet);
        }
        if packet.seq >= self.newest.seq {
            self.record_newest(packet);
        }
        true
    }

    fn record_newest(&mut self, packet: &Packet) {
        let time = self.newest.time;
        self.newest = Numbers::read(packet, self.newest);
        if self.captured.is_some() && packet.time.wrapping_sub(time).cast_signed() <= 0 {
            self.newest.time = time; // a B-frame has an earlier timestamp than the frame before it
        } else {
            self.captured = Some(packet.captured);
        }
    }

    /// Return the offsets with which a packet directly follows the newest one.
    fn offsets_for(&self, packet: &Packet) -> Numbers {
        let (last, first) = (self.newest, Numbers::read(packet, self.newest));
        let elapsed = packet.captured.saturating_duration_since(self.captured.unwrap_or(packet.captured));
        Numbers {
            seq: (last.seq + 1).wrapping_sub(first.seq),
            time: last.time.wrapping_add(ticks(elapsed, packet.clock_rate()).max(1)).wrapping_sub(first.time),
            picture: last.picture.wrapping_add(1).wrapping_sub(first.picture),
            base: last.base.wrapping_add(1).wrapping_sub(first.base),
            frame: last.frame.wrapping_add(1).wrapping_sub(first.frame),
        }
    }
}

impl Numbers {
    /// Return the numbers of a packet, with those of `defaults` in place of the absent ones.
    fn read(packet: &Packet, defaults: Self) -> Self {
        Self {
            seq: packet.seq,
            time: packet.time,
            picture: packet.descriptor.and_then(|descriptor| descriptor.picture).unwrap_or(defaults.picture),
            base: packet.descriptor.and_then(|descriptor| descriptor.base).unwrap_or(defaults.base),
            frame: packet.dependencies.as_ref().map_or(defaults.frame, |dependencies| dependencies.frame_number()),
        }
    }

    fn add_to(self, packet: &mut Packet) {
        (packet.seq, packet.time) = (packet.seq.wrapping_add(self.seq), packet.time.wrapping_add(self.time));
        if let Some(descriptor) = &mut packet.descriptor {
            descriptor.shift(self.picture, self.base, Arc::make_mut(&mut packet.payload));
        }
        if let Some(dependencies) = &mut packet.dependencies {
            Arc::make_mut(dependencies).shift_frame_number(self.frame);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::dependencies::DependencyDescriptor;
    use crate::descriptor::PayloadDescriptor;

    #[test]
    fn all_numbers_continue_at_the_first_key_frame_of_a_new_ssrc() {
        let (mut splicer, start) = (Splicer::default(), Instant::now());
        let packet = |number: u8, starts_keyframe, seconds| {
            let payload = [0xac, number, 0, number, 0];
            Packet {
                starts_keyframe,
                descriptor: PayloadDescriptor::vp9(&payload),
                dependencies: DependencyDescriptor::new(&[0xc0, 0, number]).map(Arc::new),
                payload: payload.into(),
                ..Packet::frame(number.into(), number.into(), start + Duration::from_secs(seconds))
            }
        };
        assert!(splicer.renumber(&mut packet(127, false, 0)));
        splicer.restart();
        assert!(!splicer.renumber(&mut packet(5, false, 1)));
        assert!(!splicer.renumber(&mut packet(4, true, 1)), "the packet after this key frame was dropped");
        let mut first = packet(7, true, 1);
        assert!(splicer.renumber(&mut first) && !splicer.renumber(&mut packet(6, false, 1)));
        assert_eq!((first.seq, first.time, &first.payload[..]), (228, 90_127, &[0xac, 0, 0, 128, 0][..]));
        assert_eq!(first.descriptor, PayloadDescriptor::vp9(&first.payload));
        assert_eq!(first.dependencies.unwrap().frame_number(), 128);
    }
}
