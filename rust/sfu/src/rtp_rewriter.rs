//! Rewriting of sequence numbers, timestamps and picture ids, so that a receiver sees one continuous stream.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::descriptor::PayloadPatch;
use crate::packet::Packet;
use crate::working_set::WorkingSet;

/// Initial outgoing sequence number. Far below 65,536, so that sender and receiver start with the same SRTP rollover counter.
const FIRST_SEQ: u64 = 1_000;
/// Jump of the RTP timestamp between two packets, beyond the elapsed time, above which the publisher's clock counts as reset.
const MAX_CLOCK_JUMP: Duration = Duration::from_secs(5);
/// Maximum number of past offsets (`SequenceOffsetRange`) that are kept to renumber packets that arrive out of order.
const MAX_RANGES: usize = 64;
/// Number of outgoing sequence numbers, up to the newest, that a late packet can still get. Browsers discard older packets as replays.
pub(crate) const REORDER_WINDOW: u64 = 1024;

/// Maps sequence numbers, timestamps and picture ids of changing sources to those of one outgoing stream.
#[derive(Default)]
pub(crate) struct RtpRewriter {
    /// Offsets that renumber each range of source packets, newest last. Empty until the first packet after a source change or a pause.
    ranges: VecDeque<SequenceOffsetRange>,
    /// Highest sequence number of the source, whether forwarded or dropped.
    newest: u64,
    last_seq: u64,
    /// One bit for each outgoing sequence number in `REORDER_WINDOW`, modulo that size. A bit is set if a packet has got the number.
    used: [u64; REORDER_WINDOW as usize / 64],
    last: Option<LastTimestamps>,
    time_shift: u32,
    last_picture: u16,
    last_base: u8,
    base_shift: u8,
    /// Latest outgoing frame number of the dependency descriptor, and the offset to the frame numbers of the source.
    last_frame: u16,
    frame_shift: u16,
    /// Picture id of the latest dropped packet, so that a dropped frame of several packets shifts the outgoing picture ids only once.
    skipped_picture: Option<u16>,
    /// RTP timestamp and spatial layer of the latest dropped packet.
    skipped_frame: Option<(u32, u8)>,
}

/// Offsets to add to the sequence numbers and picture ids of source packets, from the source sequence number `from` on.
#[derive(Clone, Copy)]
struct SequenceOffsetRange {
    from: u64,
    seqs: u64,
    pictures: u16,
}

#[derive(Clone, Copy)]
struct LastTimestamps {
    source: u32,
    outgoing: u32,
    captured: Instant,
    clock_rate: u32,
}

/// Sequence number, timestamp and payload changes of an outgoing packet.
pub(crate) struct RewrittenFields {
    pub(crate) seq: u64,
    pub(crate) time: u32,
    pub(crate) patch: PayloadPatch,
    /// Frame number for the dependency descriptor, if the packet has one.
    pub(crate) frame: u16,
}

impl RtpRewriter {
    /// Discard the offsets, because the next packet comes from another source or follows a pause.
    pub(crate) fn reset(&mut self) {
        self.ranges.clear();
    }

    pub(crate) fn add_to_working_set(&self, working_set: &mut WorkingSet) {
        self.ranges.back().into_iter().for_each(|range| working_set.add(range));
    }

    /// Return the outgoing RTP timestamp that corresponds to `now`, for sender reports, or None before the first packet.
    pub(crate) fn time_at(&self, now: Instant) -> Option<u32> {
        let last = self.last?;
        let ahead = ticks(last.captured.saturating_duration_since(now), last.clock_rate);
        let behind = ticks(now.saturating_duration_since(last.captured), last.clock_rate);
        Some(last.outgoing.wrapping_add(behind).wrapping_sub(ahead))
    }

    /// Return the outgoing sequence number, timestamp and picture id of a packet, or None if the packet predates all known offsets or
    /// its number has been used. The first packet after `reset` must start a key frame.
    pub(crate) fn rewrite(&mut self, packet: &Packet) -> Option<RewrittenFields> {
        if self.ranges.is_empty() {
            self.begin(packet);
        }
        let range = *self.ranges.iter().rev().find(|range| range.from <= packet.seq)?;
        let seq = packet.seq.wrapping_add(range.seqs);
        if !self.claim(seq) {
            return None;
        }
        let is_newest = seq > self.last_seq;
        if is_newest {
            if let Some(last) = self.last
                && packet.time != last.source
                && last.is_reset_by(packet)
            {
                self.time_shift = last.next_timestamp(packet).wrapping_sub(packet.time);
            }
            self.newest = self.newest.max(packet.seq);
            self.last_seq = seq;
        }
        let time = packet.time.wrapping_add(self.time_shift);
        let descriptor = packet.descriptor.unwrap_or_default();
        let picture = descriptor.picture.map_or(0, |id| id.wrapping_add(range.pictures) & 0x7fff);
        let base = descriptor.base.map_or(0, |base| base.wrapping_add(self.base_shift));
        let frame = packet.dependencies.as_ref().map(|source| source.frame_number().wrapping_add(self.frame_shift));
        let frame = frame.unwrap_or(self.last_frame);
        if is_newest {
            // A B-frame has an earlier timestamp than the frame before it, and must not move `last` backwards.
            if self.last.is_none_or(|last| time.wrapping_sub(last.outgoing).cast_signed() >= 0) {
                let (source, captured, clock_rate) = (packet.time, packet.captured, packet.clock_rate());
                self.last = Some(LastTimestamps { source, outgoing: time, captured, clock_rate });
            }
            (self.last_picture, self.last_base, self.last_frame) = (picture, base, frame);
        }
        Some(RewrittenFields { seq, time, patch: descriptor.renumber(picture, base), frame })
    }

    /// Return whether a packet is the next one of the source, or the first one.
    pub(crate) fn is_in_order(&self, packet: &Packet) -> bool {
        packet.seq == self.newest + 1 || self.ranges.is_empty()
    }

    /// Return whether a packet has a higher sequence number than all earlier ones, but no later timestamp.
    pub(crate) fn repeats_time(&self, packet: &Packet) -> bool {
        packet.seq > self.newest
            && self.last.is_some_and(|last| packet.time.wrapping_sub(last.source).cast_signed() <= 0)
    }

    /// Return the sequence number and timestamp for a packet of no source. Forwarded packets continue with the following number.
    pub(crate) fn insert(&mut self) -> Option<(u64, u32)> {
        let seq = self.last_seq.max(FIRST_SEQ) + 1;
        self.claim(seq).then_some(())?;
        self.last_seq = seq;
        self.reset();
        Some((seq, self.last.map_or(0, |last| last.outgoing)))
    }

    /// Mark an outgoing sequence number as used. Return false if the number may have been used before.
    ///
    /// The number is part of the SRTP nonce, and a source can repeat its own numbers.
    fn claim(&mut self, seq: u64) -> bool {
        let bit = |seq: u64| ((seq % REORDER_WINDOW / 64) as usize, 1 << (seq % 64));
        for (word, mask) in (self.last_seq + 1..=seq).take(REORDER_WINDOW as usize).map(bit) {
            self.used[word] &= !mask;
        }
        let (word, mask) = bit(seq);
        let is_unused = self.last_seq.saturating_sub(seq) < REORDER_WINDOW && self.used[word] & mask == 0;
        if is_unused {
            self.used[word] |= mask;
        }
        is_unused
    }

    fn begin(&mut self, packet: &Packet) {
        let mut pictures = 0;
        self.time_shift = 0;
        if let Some(last) = self.last {
            self.time_shift = last.next_timestamp(packet).wrapping_sub(packet.time);
            let descriptor = packet.descriptor.unwrap_or_default();
            pictures = self.last_picture.wrapping_add(1).wrapping_sub(descriptor.picture.unwrap_or(0));
            self.base_shift = self.last_base.wrapping_add(1).wrapping_sub(descriptor.base.unwrap_or(0));
        }
        if let Some(dependencies) = &packet.dependencies {
            self.frame_shift = self.last_frame.wrapping_add(1).wrapping_sub(dependencies.frame_number());
        }
        let seqs = (self.last_seq.max(FIRST_SEQ) + 1).wrapping_sub(packet.seq);
        self.ranges.push_back(SequenceOffsetRange { from: packet.seq, seqs, pictures });
        (self.newest, self.skipped_picture, self.skipped_frame) = (packet.seq, None, None);
    }

    /// Drop a packet without leaving a gap in the outgoing sequence numbers. A packet that arrives out of order leaves a gap,
    /// unless it lies between two dropped packets of the same frame.
    pub(crate) fn skip(&mut self, packet: &Packet) {
        let Some(&range) = self.ranges.back() else { return };
        if packet.seq <= self.newest {
            return;
        }
        let frame = packet.descriptor.map(|descriptor| (packet.time, descriptor.spatial.layer));
        // The receiver would request the missing packets in vain, and report them as lost.
        let continues_frame = frame.is_some() && frame == self.skipped_frame && range.from == self.newest + 1;
        let first = if continues_frame { range.from } else { packet.seq };
        (self.newest, self.skipped_frame) = (packet.seq, frame);
        let picture =
            packet.descriptor.filter(|descriptor| descriptor.closes_gaps).and_then(|descriptor| descriptor.picture);
        let is_new_picture = picture != std::mem::replace(&mut self.skipped_picture, picture);
        if range.from == first {
            self.ranges.pop_back(); // no packet has used this range
        } else if self.ranges.len() == MAX_RANGES {
            self.ranges.pop_front();
        }
        self.ranges.push_back(SequenceOffsetRange {
            from: packet.seq + 1,
            seqs: range.seqs.wrapping_sub(packet.seq + 1 - first),
            pictures: range.pictures.wrapping_sub(u16::from(is_new_picture)),
        });
    }
}

impl LastTimestamps {
    /// Return the outgoing RTP timestamp for the first packet of a new source: the last timestamp plus the elapsed time, at least 1.
    fn next_timestamp(self, packet: &Packet) -> u32 {
        let elapsed = packet.captured.saturating_duration_since(self.captured);
        self.outgoing.wrapping_add(ticks(elapsed, packet.clock_rate()).max(1))
    }

    /// Return whether the sender has reset its clock: RTP time is ahead of the elapsed time, or further back than reordered B-frames go.
    fn is_reset_by(self, packet: &Packet) -> bool {
        let step = packet.time.wrapping_sub(self.source).cast_signed();
        let elapsed = if step < 0 { Duration::ZERO } else { packet.captured.saturating_duration_since(self.captured) };
        step.unsigned_abs() > ticks(elapsed + MAX_CLOCK_JUMP, packet.clock_rate())
    }
}

/// Convert a duration to units of an RTP clock.
pub(crate) fn ticks(duration: Duration, clock_rate: u32) -> u32 {
    (duration.as_secs_f64() * f64::from(clock_rate)).min(f64::from(u32::MAX / 2)) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Return the RTP times that a receiver sees for frames with these source times, captured every 33 ms.
    fn seen(times: &[u32]) -> Vec<u32> {
        let start = Instant::now();
        let mut rewriter = RtpRewriter::default();
        let frames = times.iter().zip(0..).filter_map(|(&time, count)| {
            let arrived = start + Duration::from_millis(33) * count;
            rewriter.rewrite(&Packet::frame(count, time, arrived))
        });
        frames.map(|rewritten| rewritten.time).collect()
    }

    #[test]
    fn rtp_rewriter_lets_each_outgoing_sequence_number_be_used_only_once() {
        let mut rewriter = RtpRewriter::default();
        let claims = [
            (5, true),
            (5, false),
            (9, true),
            (7, true),
            (7, false),
            (1_031, true),
            (7, false),
            (8, true),
            (9, false),
            (1_029, true),
            (9_000, true),
            (1_030, false),
            (8_197, true),
        ];
        for (seq, is_unused) in claims {
            assert_eq!(rewriter.claim(seq), is_unused, "{seq}");
            rewriter.last_seq = rewriter.last_seq.max(seq);
        }
    }

    #[test]
    fn rtp_rewriter_keeps_the_timestamps_of_frames_that_are_sent_out_of_order() {
        let times = [0, 12_000, 6_000, 3_000, 9_000, 24_000, 18_000, 15_000, 21_000];
        assert_eq!(seen(&times), times);
    }

    #[test]
    fn rewritten_rtp_timestamps_stay_continuous_after_a_jump_of_the_source_clock() {
        for leap in [2_000_000_000, 3_500_000_000] {
            let times = seen(&[0, 3_000, leap, leap + 3_000]);
            assert!((1..9_000).contains(&(times[2] - times[1])), "{times:?}");
            assert_eq!(times[3] - times[2], 3_000);
        }
    }
}
