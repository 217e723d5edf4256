//! Repetition of the parameter sets of H.264 and H.265 before key frames that lack them.
//!
//! An encoder may send its parameter sets only once (RFC 6184 § 8.4), but a late subscriber cannot decode without them. They are added
//! where the packets enter the node, so that caches, pipes and recorders all get complete key frames.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use str0m::format::Codec;

use crate::keyframes::{NalKind, nal_units};
use crate::packet::Packet;

/// Maximum number of picture parameter sets of one stream. Each one adds a packet to a key frame; encoders use one or two.
const MAX_PICTURE_SETS: u8 = 8;
/// Number of insertions across which a retransmitted packet can still be numbered.
const MAX_INSERTIONS: usize = 16;

/// Latest parameter sets of one RTP stream, and the renumbering that makes room for their copies.
#[derive(Default)]
pub(crate) struct ParameterSets {
    /// NAL units by kind and id, which is the order in which a decoder needs them.
    units: BTreeMap<(NalKind, u8), Arc<[u8]>>,
    codec: Option<Codec>,
    /// RTP timestamp of the latest frame that gets no copies, because it has a sequence parameter set or may have lost one.
    exempt_frame: Option<u32>,
    /// Highest sequence number of the publisher.
    newest: u64,
    /// Publisher's sequence number after each insertion, and the number of packets inserted there; newest last.
    insertions: VecDeque<(u64, u64)>,
    /// Number of all inserted packets.
    inserted: u64,
}

impl ParameterSets {
    /// Renumber a packet of the publisher, and return the packets to forward before it.
    pub(crate) fn complete(&mut self, packet: &mut Packet) -> Vec<Packet> {
        let (seq, needs_copies) = (packet.seq, self.record(packet));
        let later = self.insertions.iter().rev().take_while(|&&(before, _)| seq < before);
        packet.seq += self.inserted - later.map(|&(_, count)| count).sum::<u64>();
        if !needs_copies {
            return Vec::new();
        }
        let mut copies = Vec::new();
        for (&(kind, _), unit) in &self.units {
            let starts_keyframe = kind.starts_keyframe();
            copies.push(Packet { payload: unit.clone(), marker: false, starts_keyframe, ..packet.clone() });
            packet.seq += 1;
        }
        if self.insertions.len() == MAX_INSERTIONS {
            self.insertions.pop_front();
        }
        self.insertions.push_back((seq, copies.len() as u64));
        self.inserted += copies.len() as u64;
        copies
    }

    /// Store the parameter sets in a packet. Return whether the packet begins a key frame that lacks them.
    fn record(&mut self, packet: &Packet) -> bool {
        let (codec, is_late) = (packet.format.spec().codec, packet.seq <= self.newest);
        if self.codec.replace(codec) != Some(codec) {
            self.units.clear();
        }
        // The lost packet may have new parameter sets, which copies of the old ones would override.
        if packet.seq > self.newest + 1 {
            self.exempt_frame = Some(packet.time);
        }
        self.newest = self.newest.max(packet.seq);
        let mut has_key_slice = false;
        for (kind, unit) in nal_units(codec, &packet.payload) {
            if kind == NalKind::SequenceSet && !is_late {
                self.exempt_frame = Some(packet.time);
            }
            match (kind, unit) {
                (NalKind::Other, _) => {}
                (NalKind::KeySlice, _) => has_key_slice = true,
                (_, None) => self.units.clear(), // a fragmented set is not kept, and outdates the others
                (NalKind::PictureSet, Some(unit)) => {
                    self.units.extend(picture_set_id(codec, unit).map(|id| ((kind, id), unit.into())));
                }
                (_, Some(unit)) => self.units.extend([((kind, 0), unit.into())]),
            }
        }
        has_key_slice && !is_late && self.exempt_frame.replace(packet.time) != Some(packet.time)
    }
}

/// Return the id of a picture parameter set, which follows the header as an Exp-Golomb code, or None beyond `MAX_PICTURE_SETS`.
fn picture_set_id(codec: Codec, unit: &[u8]) -> Option<u8> {
    let code = *unit.get(if codec == Codec::H265 { 2 } else { 1 })?;
    let id = (code >> 7_u32.checked_sub(2 * code.leading_zeros())?) - 1;
    (id < MAX_PICTURE_SETS).then_some(id)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use str0m::format::CodecConfig;

    use super::*;

    const SPS: &[u8] = &[0x67, 1];
    const PPS: &[u8] = &[0x68, 0x80];
    const BOTH: &[u8] = &[0x78, 0, 2, 0x67, 1, 0, 2, 0x68, 0x80];
    const IDR: &[u8] = &[0x65, 1];
    const DELTA: &[u8] = &[0x61, 1];

    /// Assert the payloads that are forwarded, in the order of their numbers, for packets with sequence number, timestamp and payload.
    fn assert_forwarded(codec: Codec, packets: &[(u64, u32, &[u8])], expected: &[&[u8]]) {
        let mut codecs = CodecConfig::new_with_defaults();
        codecs.enable_h265(true);
        let format = *codecs.find(|params| params.spec().codec == codec).unwrap();
        let (mut sets, mut forwarded) = (ParameterSets::default(), Vec::new());
        for &(seq, time, payload) in packets {
            let mut packet = Packet { seq, format, payload: payload.into(), ..Packet::frame(0, time, Instant::now()) };
            forwarded.extend(sets.complete(&mut packet));
            forwarded.push(packet);
        }
        forwarded.sort_by_key(|packet| packet.seq);
        let numbered: Vec<_> = forwarded.iter().map(|packet| (packet.seq, &*packet.payload)).collect();
        assert_eq!(numbered, (1..).zip(expected.iter().copied()).collect::<Vec<_>>());
    }

    #[test]
    fn a_bare_key_frame_gets_the_parameter_sets_once_and_late_packets_keep_their_place() {
        let packets = [(1, 0, BOTH), (2, 0, IDR), (4, 2, DELTA), (5, 3, IDR), (3, 1, DELTA), (6, 3, IDR), (7, 4, IDR)];
        assert_forwarded(Codec::H264, &packets, &[BOTH, IDR, DELTA, DELTA, SPS, PPS, IDR, IDR, SPS, PPS, IDR]);
    }

    #[test]
    fn a_key_frame_whose_parameter_sets_arrive_late_gets_no_copies_of_older_ones() {
        let new: &[u8] = &[0x67, 2];
        let packets = [(1, 0, BOTH), (2, 0, IDR), (4, 1, IDR), (3, 1, new), (5, 2, IDR)];
        assert_forwarded(Codec::H264, &packets, &[BOTH, IDR, new, IDR, new, PPS, IDR]);
    }

    #[test]
    fn all_parameter_sets_of_h265_are_repeated_in_decoding_order() {
        let [vps, sps, first, second, key]: [&[u8]; 5] =
            [&[0x40, 1, 7], &[0x42, 1, 7], &[0x44, 1, 0x80], &[0x44, 1, 0x40], &[0x62, 1, 0x93, 7]];
        let packets = [(1, 0, vps), (2, 0, sps), (3, 0, second), (4, 0, first), (5, 0, key), (6, 1, key)];
        assert_forwarded(Codec::H265, &packets, &[vps, sps, second, first, key, vps, sps, first, second, key]);
    }
}
