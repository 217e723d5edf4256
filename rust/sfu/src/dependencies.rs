//! The dependency descriptor of AV1, an RTP header extension with the layers of each frame (RTP payload format for AV1, appendix A).
//!
//! Most packets only name a template. The first packet of a key frame defines the templates: their layers, and the decode targets
//! (combinations of a spatial and a temporal layer) that need their frames.

use std::ops::Range;
use std::sync::Arc;

use crate::descriptor::{PayloadDescriptor, SpatialFrame};

const MAX_TEMPLATES: usize = 64;
/// Number of packets by which a key frame can be late. A sequence number further back belongs to a restarted stream.
const MAX_REORDERING: u64 = 1024;
const MAX_SPATIAL_LAYER: u8 = 3;
const MAX_TEMPORAL_LAYER: u8 = 7;
/// Decode target indication of a frame that is no part of the target.
const NOT_PRESENT: u8 = 0;
/// Decode target indication of a frame after which all frames of the target are decodable.
const SWITCH: u8 = 2;
/// Number of bits in the mandatory fields, and up to the end of the flags that begin the extended fields.
const MANDATORY_BITS: usize = 24;
const FLAGS_END: usize = MANDATORY_BITS + 5;
/// Flag in the first byte of the extended fields, set if they have the bitmask of active decode targets.
const HAS_ACTIVE_TARGETS: u8 = 0x40;

/// Value of the header extension: at least three bytes, of which the second and third are the frame number.
#[derive(Clone)]
pub(crate) struct DependencyDescriptor {
    bytes: Box<[u8]>,
    /// Result of `DependencyReader::read`, if the stream has several decode targets.
    targets: Option<DecodeTargets>,
}

/// Decode targets of a stream at one packet.
#[derive(Clone)]
struct DecodeTargets {
    /// Spatial and temporal layer of each target.
    layers: Arc<[(u8, u8)]>,
    /// Bitmask of the targets that the publisher sends.
    active: u32,
    /// Position of the bitmask in the descriptor, in bits. The range is empty if the packet has no bitmask.
    mask_bits: Range<usize>,
}

/// Highest layers that a subscriber receives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ForwardedLayers {
    /// Spatial layer, or None for all layers of the stream.
    pub(crate) spatial: Option<u8>,
    pub(crate) temporal: u8,
}

/// Reader of the descriptors of one stream, which keeps the templates of the latest key frame.
#[derive(Default)]
pub(crate) struct DependencyReader {
    structure: Option<TemplateStructure>,
}

struct TemplateStructure {
    /// Sequence number and RTP timestamp of the packet that has defined the structure.
    seq: u64,
    time: u32,
    /// Id of the first template.
    first_id: u8,
    templates: Vec<Template>,
    /// Spatial and temporal layer of each decode target.
    target_layers: Arc<[(u8, u8)]>,
    /// Sequence number of the latest packet that has named the active decode targets, and their bitmask.
    active: (u64, u32),
}

struct Template {
    spatial: u8,
    temporal: u8,
    /// Decode target indication for each target.
    indications: Vec<u8>,
}

/// Reader of bit fields, the most significant bit first.
struct Bits<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl DependencyDescriptor {
    /// Copy the value of the header extension. Return None if it is too short.
    pub(crate) fn new(bytes: &[u8]) -> Option<Self> {
        (bytes.len() >= 3).then(|| Self { bytes: bytes.into(), targets: None })
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn frame_number(&self) -> u16 {
        u16::from_be_bytes([self.bytes[1], self.bytes[2]])
    }

    pub(crate) fn shift_frame_number(&mut self, offset: u16) {
        [self.bytes[1], self.bytes[2]] = self.frame_number().wrapping_add(offset).to_be_bytes();
    }

    pub(crate) fn starts_frame(&self) -> bool {
        self.bytes[0] & 0x80 != 0
    }

    /// Append the descriptor with another frame number to `out`, as a header extension with a two-byte header (RFC 8285 § 4.3).
    ///
    /// Every packet names the decode targets that the subscriber receives, so that no change is lost (appendix A.4).
    pub(crate) fn write(&self, id: u8, frame_number: u16, layers: ForwardedLayers, out: &mut Vec<u8>) {
        let start = out.len() + 2;
        out.extend([id, 0, self.bytes[0]]);
        out.extend(frame_number.to_be_bytes());
        match &self.targets {
            None => out.extend(&self.bytes[3..]),
            Some(targets) => {
                let (active, bit) =
                    (targets.forwarded(layers), |at| Bits { bytes: &self.bytes, at }.flag() == Some(true));
                let before = (MANDATORY_BITS..targets.mask_bits.start).map(bit);
                let mask = (0..targets.layers.len()).rev().map(|target| active >> target & 1 == 1);
                let after = (targets.mask_bits.end..8 * self.bytes.len()).map(bit);
                for (is_set, at) in before.chain(mask).chain(after).zip(MANDATORY_BITS..) {
                    out.resize(start + at / 8 + 1, 0);
                    out[start + at / 8] |= u8::from(is_set) << (7 - at % 8);
                }
                out[start + 3] |= HAS_ACTIVE_TARGETS;
            }
        }
        out[start - 1] = (out.len() - start) as u8;
    }
}

impl DecodeTargets {
    /// Return the bitmask of the active targets that a subscriber can decode. With K-SVC, the lower spatial layers are not among them.
    fn forwarded(&self, limit: ForwardedLayers) -> u32 {
        let active = self.layers.iter().enumerate().filter(|(target, _)| self.active >> target & 1 == 1);
        let highest =
            active.clone().map(|(_, &(spatial, _))| spatial).filter(|&spatial| Some(spatial) <= limit.spatial).max();
        active
            .filter(|&(_, &(spatial, temporal))| {
                temporal <= limit.temporal && highest.is_none_or(|layer| layer == spatial)
            })
            .map(|(target, _)| 1 << target)
            .sum()
    }
}

impl DependencyReader {
    /// Return the frame and layers of a packet, or None if its descriptor is malformed or names an unknown template. Store the
    /// decode targets in the descriptor.
    pub(crate) fn read(
        &mut self,
        descriptor: &mut DependencyDescriptor,
        seq: u64,
        time: u32,
    ) -> Option<PayloadDescriptor> {
        let mut bits = Bits { bytes: &descriptor.bytes, at: 0 };
        let (is_start, is_end, template_id) = (bits.flag()?, bits.flag()?, bits.read(6)?);
        bits.at = MANDATORY_BITS; // after the frame number
        let mut flag = || bits.flag().unwrap_or(false); // the extended fields are optional
        let (has_structure, has_active_targets, has_own_indications) = (flag(), flag(), flag());
        bits.at = FLAGS_END; // the other flags concern the frame's references and chains, which only decoders need
        let is_news = |known: u64| known < seq || known - seq > MAX_REORDERING;
        let mut late = if has_structure { Some(TemplateStructure::parse(&mut bits, seq, time)?) } else { None };
        if has_structure && self.structure.as_ref().is_none_or(|known| is_news(known.seq)) {
            self.structure = late.take();
        }
        let structure = late.as_mut().or(self.structure.as_mut())?;
        let template =
            structure.templates.get(usize::from(template_id.wrapping_sub(structure.first_id)) % MAX_TEMPLATES)?;
        let (targets, mask_at) = (structure.target_layers.len(), bits.at);
        if has_active_targets {
            let active = (0..targets).try_fold(0, |mask, _| Some(mask << 1 | u32::from(bits.flag()?)))?;
            if has_structure || is_news(structure.active.0) {
                structure.active = (seq, active);
            }
        }
        let mask_bits = mask_at..bits.at;
        let own_indications =
            if has_own_indications && !has_structure { Some(bits.indications(targets)?) } else { None };
        let has_room = descriptor.bytes.len() + size_of::<u32>() <= usize::from(u8::MAX);
        descriptor.targets = (targets > 1 && has_room).then(|| DecodeTargets {
            layers: structure.target_layers.clone(),
            active: structure.active.1,
            mask_bits,
        });
        let indications =
            || structure.target_layers.iter().zip(own_indications.as_ref().unwrap_or(&template.indications));
        let is_delta = time != structure.time;
        let mut frame = PayloadDescriptor::default();
        frame.temporal = template.temporal;
        frame.opens_temporal_layers = template.temporal == 0
            && indications().all(|(&(layer, _), &indication)| layer != template.spatial || indication == SWITCH);
        frame.begins_picture = is_start && template.spatial == 0;
        frame.begins_keyframe = frame.begins_picture && has_structure;
        frame.spatial = SpatialFrame {
            layer: template.spatial,
            is_end,
            is_delta,
            depends_on_lower: false, // the indications of the lower frames say so
            is_discardable: is_delta
                && indications()
                    .all(|(&(layer, _), &indication)| layer <= template.spatial || indication == NOT_PRESENT),
        };
        Some(frame)
    }
}

impl TemplateStructure {
    /// Parse the layers and decode target indications of the templates, and move to the end of the structure.
    fn parse(bits: &mut Bits<'_>, seq: u64, time: u32) -> Option<Self> {
        let (first_id, targets) = (bits.read(6)?, usize::from(bits.read(5)?) + 1);
        let (mut templates, mut spatial, mut temporal) = (Vec::new(), 0, 0);
        loop {
            if templates.len() == MAX_TEMPLATES || spatial > MAX_SPATIAL_LAYER || temporal > MAX_TEMPORAL_LAYER {
                return None;
            }
            templates.push(Template { spatial, temporal, indications: Vec::new() });
            match bits.read(2)? {
                0 => {}
                1 => temporal += 1,
                2 => (spatial, temporal) = (spatial + 1, 0),
                _ => break,
            }
        }
        let mut target_layers = vec![(0, 0); targets];
        for template in &mut templates {
            template.indications = bits.indications(targets)?;
            for (layer, &indication) in target_layers.iter_mut().zip(&template.indications) {
                if indication != NOT_PRESENT {
                    *layer = (layer.0.max(template.spatial), layer.1.max(template.temporal));
                }
            }
        }
        for _ in &templates {
            while bits.flag()? {
                bits.at += 4; // a reference to an earlier frame
            }
        }
        let chains = bits.below(targets as u8 + 1)?;
        if chains > 0 {
            (0..targets).try_for_each(|_| bits.below(chains).map(drop))?;
            bits.at += 4 * templates.len() * usize::from(chains);
        }
        if bits.flag()? {
            bits.at += 32 * (usize::from(spatial) + 1); // the resolution of each spatial layer
        }
        let (target_layers, active) = (target_layers.into(), (seq, u32::MAX));
        (bits.at <= 8 * bits.bytes.len()).then_some(Self { seq, time, first_id, templates, target_layers, active })
    }
}

impl Bits<'_> {
    fn flag(&mut self) -> Option<bool> {
        let bit = self.bytes.get(self.at / 8)? >> (7 - self.at % 8) & 1;
        self.at += 1;
        Some(bit == 1)
    }

    /// Read an integer of at most eight bits.
    fn read(&mut self, count: u8) -> Option<u8> {
        (0..count).try_fold(0, |value, _| Some(value << 1 | u8::from(self.flag()?)))
    }

    /// Read an integer below `limit` in the non-symmetric code ns(n), in which the small values take one bit less.
    fn below(&mut self, limit: u8) -> Option<u8> {
        let width = limit.ilog2() as u8;
        let (value, short_codes) = (self.read(width)?, (2 << width) - limit);
        if value < short_codes { Some(value) } else { Some(2 * value + self.read(1)? - short_codes) }
    }

    fn indications(&mut self, targets: usize) -> Option<Vec<u8>> {
        (0..targets).map(|_| self.read(2)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Extended fields that define L2T1_KEY with template ids from 62: the key frames and delta frames of layer 0, then those of layer 1.
    /// References, two chains and no resolutions follow.
    const STRUCTURE: &str = "10000 111110 00001 00_10_00_11 1010 1000 0010 0010 \
                             0 1_0001_0 1_0000_0 1_0001_0 11 0_1 0000_0000 0010_0001 0001_0001 0001_0010 0";

    /// Return the descriptor of a frame with a single packet. `extended` are the further fields, as binary digits.
    fn descriptor(template: u8, extended: &str) -> DependencyDescriptor {
        let digits: Vec<u8> = extended.bytes().filter(u8::is_ascii_digit).collect();
        let byte = |bits: &[u8]| bits.iter().zip((0..8).rev()).map(|(digit, shift)| (digit - b'0') << shift).sum();
        let bytes = [0xc0 | template, 1, 2].into_iter().chain(digits.chunks(8).map(byte)).collect();
        DependencyDescriptor { bytes, targets: None }
    }

    #[test]
    fn dependency_descriptor_templates_give_a_frames_layer_and_whether_higher_layers_need_it() {
        let mut reader = DependencyReader::default();
        assert_eq!(reader.read(&mut descriptor(63, ""), 1, 0), None, "before the first key frame");
        let mut read = |template, extended, time| {
            let frame = reader.read(&mut descriptor(template, extended), u64::from(time), time)?;
            Some((frame.begins_keyframe, frame.spatial.layer, frame.spatial.is_delta, frame.spatial.is_discardable))
        };
        assert_eq!(read(62, STRUCTURE, 10), Some((true, 0, false, false)));
        assert_eq!(read(0, "", 10), Some((false, 1, false, false)));
        assert_eq!(read(63, "", 20), Some((false, 0, true, true)));
        assert_eq!(read(63, "01100 11 1011", 30), Some((false, 0, true, false)), "indications of its own");
        assert_eq!(read(2, "", 40), None, "no such template");
    }

    #[test]
    fn forwarded_descriptors_name_only_the_decode_targets_that_the_subscriber_receives() {
        let key_frame = format!("11{} 01", &STRUCTURE[2..]);
        let cases = [
            (62, STRUCTURE, Some(0), key_frame.as_str()),
            (1, "", Some(1), "01000 10"),
            (63, "", None, "01000 11"),
            (63, "00100 1011", Some(0), "01100 01 1011"),
            (63, "01100 01 1011", Some(1), "01100 01 1011"), // the publisher stops the higher layer
            (63, "", None, "01000 01"),
        ];
        let mut reader = DependencyReader::default();
        let trimmed = |bytes: &[u8]| bytes.strip_suffix(&[0]).unwrap_or(bytes).to_vec();
        for (seq, (template, extended, spatial, expected)) in (1..).zip(cases) {
            let (mut received, mut sent) = (descriptor(template, extended), Vec::new());
            reader.read(&mut received, seq, 0).unwrap();
            received.write(9, 0x102, ForwardedLayers { spatial, temporal: 0 }, &mut sent);
            assert_eq!(sent[..2], [9, sent.len() as u8 - 2]);
            assert_eq!(trimmed(&sent[2..]), trimmed(&descriptor(template, expected).bytes), "{seq}");
        }
    }

    #[test]
    fn a_truncated_or_oversized_dependency_descriptor_structure_is_rejected() {
        let whole = descriptor(62, STRUCTURE).bytes;
        for length in 0..whole.len() {
            let truncated = DependencyDescriptor::new(&whole[..length]);
            assert_eq!(
                truncated.and_then(|mut cut| DependencyReader::default().read(&mut cut, 1, 1)),
                None,
                "{length}"
            );
        }
        for next_layer in ["00", "01", "10"] {
            let mut endless =
                descriptor(0, &format!("10000 000000 00000 {} 11 {}", next_layer.repeat(64), "10".repeat(65)));
            assert_eq!(DependencyReader::default().read(&mut endless, 1, 1), None, "{next_layer}");
        }
    }
}
