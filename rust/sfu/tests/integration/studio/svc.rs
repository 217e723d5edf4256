//! Encoder and decoder of a simulated VP9 stream with three spatial and three temporal layers.
//!
//! A payload has a descriptor of five bytes (RFC 9628 § 4.2), then the number of the packet within its frame, and the capture times of the
//! picture and of the earlier picture that it refers to. The unit cannot rely on these bytes, as with an end-to-end encrypted frame.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use str0m::rtp::{RtpPacket, RtpWrite};

use super::{Encoding, PART, PATTERN, Picture};

const VP9: u8 = 98;
const HAS_PICTURE_AND_LAYERS: u8 = 0xa0;
const IS_DELTA: u8 = 0x40;
const STARTS_FRAME: u8 = 0x08;
const ENDS_FRAME: u8 = 0x04;
const IS_NO_REFERENCE: u8 = 0x01;
const SWITCHES_UP: u8 = 0x10;
const DEPENDS_ON_LOWER: u8 = 0x01;

/// Pictures in which a spatial layer refers to the layer below.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SvcMode {
    /// All pictures (L3T3).
    Full,
    /// Key pictures only (L3T3_KEY).
    Key,
}

pub(super) struct SvcEncoder {
    mode: SvcMode,
    seq: u64,
    picture: u16,
    base: u8,
    /// Position of the next picture in `PATTERN`.
    phase: usize,
    /// Capture time of the latest picture in each temporal layer, in milliseconds.
    latest: [u32; 3],
}

impl SvcEncoder {
    pub(super) fn new(mode: SvcMode) -> Self {
        Self { mode, seq: 65_000, picture: 0x7f00, base: 0, phase: 0, latest: [0; 3] }
    }

    /// Return the packets of the next picture. The first encoding holds the request for a key picture.
    pub(super) fn encode(&mut self, encodings: &mut [Encoding; 3], filmed: Duration, now: Instant) -> Vec<RtpWrite> {
        let is_key = std::mem::take(&mut encodings[0].needs_key);
        let phase = if is_key { 0 } else { self.phase };
        let (temporal, filmed) = (PATTERN[phase], filmed.as_millis() as u32);
        let reference = self.latest[..usize::from(temporal.max(1))].iter().copied().max().unwrap();
        (self.phase, self.latest[usize::from(temporal)]) = ((phase + 1) % PATTERN.len(), filmed);
        (self.picture, self.base) = ((self.picture + 1) & 0x7fff, self.base.wrapping_add(u8::from(temporal == 0)));
        let connects_layers = is_key || self.mode == SvcMode::Full;
        let count = encodings.iter().take_while(|encoding| encoding.is_on).count();
        let flag = |flag: u8, is_set: bool| if is_set { flag } else { 0 };
        let mut packets = Vec::new();
        for (layer, encoding) in encodings[..count].iter().enumerate() {
            let size = encoding.size * if is_key { encoding.key_size } else { 1 };
            let (parts, is_top) = (size.div_ceil(PART), layer == count - 1);
            for part in 0..parts {
                let flags = HAS_PICTURE_AND_LAYERS
                    | flag(IS_DELTA, !is_key)
                    | flag(STARTS_FRAME, part == 0)
                    | flag(ENDS_FRAME, part == parts - 1)
                    | flag(IS_NO_REFERENCE, is_top || !connects_layers);
                let layers = temporal << 5
                    | flag(SWITCHES_UP, phase != 3)
                    | (layer as u8) << 1
                    | flag(DEPENDS_ON_LOWER, layer > 0 && connects_layers);
                let [high, low] = self.picture.to_be_bytes();
                let mut payload = vec![flags, high | 0x80, low, layers, self.base, part as u8];
                payload.extend(filmed.to_be_bytes().into_iter().chain(reference.to_be_bytes()));
                payload.resize(size / parts, 0xa5);
                let packet = RtpWrite::new(VP9.into(), self.seq.into(), filmed * 90, now, payload);
                packets.push(packet.marker(is_top && part == parts - 1).nackable(true));
                self.seq += 1;
            }
        }
        packets
    }
}

/// Decoder that shows a picture once its frame with the marker bit has arrived, with all frames that this frame refers to.
#[derive(Default)]
pub(super) struct SvcDecoder {
    /// Capture time and spatial layer of all decoded frames.
    decoded: HashSet<(u32, u8)>,
    /// Sequence number of the last packet of the latest picture.
    last: Option<u64>,
    /// Number of sequence numbers up to `last` that had not arrived when the next picture was shown.
    pub(super) gaps: u64,
}

impl SvcDecoder {
    /// Remove the packets up to the next decodable picture, and return that picture.
    pub(super) fn decode(&mut self, packets: &mut BTreeMap<u64, RtpPacket>, now: Instant) -> Option<Picture> {
        packets.retain(|&seq, _| Some(seq) > self.last);
        let mut ends = packets.iter().filter(|(_, packet)| packet.header.marker);
        let (last, frames) = ends.find_map(|(&last, _)| Some((last, self.needed_frames(packets, last)?)))?;
        let later = packets.split_off(&(last + 1));
        let shown = std::mem::replace(packets, later);
        self.gaps += self.last.replace(last).map_or(0, |before| last - before - shown.len() as u64);
        let (filmed, layer) = frames[0];
        self.decoded.extend(frames);
        let end = &shown[&last];
        Some(Picture {
            layer,
            temporal: end.payload[3] >> 5,
            is_key: end.payload[0] & IS_DELTA == 0,
            bytes: shown.values().map(|packet| packet.payload.len()).sum(),
            time: end.header.timestamp,
            at: now,
            filmed: f64::from(filmed) / 1e3,
            reported: None,
        })
    }

    /// Return the frame that ends with the packet `last` and the lower frames that it needs, or None if anything is missing.
    fn needed_frames(&self, packets: &BTreeMap<u64, RtpPacket>, mut last: u64) -> Option<Vec<(u32, u8)>> {
        let mut frames: Vec<(u32, u8)> = Vec::new();
        loop {
            let payload = &packets.get(&last)?.payload;
            let time = |at: usize| u32::from_be_bytes(*payload[at..].first_chunk().unwrap());
            let (layer, first) = (payload[3] >> 1 & 7, last - u64::from(payload[5]));
            let is_whole = payload[0] & ENDS_FRAME != 0 && (first..last).all(|seq| packets.contains_key(&seq));
            let has_reference = payload[0] & IS_DELTA == 0 || self.decoded.contains(&(time(10), layer));
            if !is_whole || !has_reference || frames.last().is_some_and(|&upper| upper != (time(6), layer + 1)) {
                return None;
            }
            frames.push((time(6), layer));
            if payload[3] & DEPENDS_ON_LOWER == 0 {
                return Some(frames);
            }
            last = first - 1;
        }
    }
}
