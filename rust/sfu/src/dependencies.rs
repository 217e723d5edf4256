//! The dependency descriptor of AV1, an RTP header extension with the layers of each frame (RTP payload format for AV1, appendix A).
//!
//! Most packets only name a template. The first packet of a key frame defines the templates: their layers, and the decode targets
//! (combinations of a spatial and a temporal layer) that need their frames.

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

/// Value of the header extension: at least three bytes, of which the second and third are the frame number.
pub(crate) struct DependencyDescriptor(Box<[u8]>);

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
    /// Spatial layer of each decode target.
    target_layers: Vec<u8>,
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
        (bytes.len() >= 3).then(|| Self(bytes.into()))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn frame_number(&self) -> u16 {
        u16::from_be_bytes([self.0[1], self.0[2]])
    }

    /// Append the descriptor with another frame number to `out`, as a header extension with a two-byte header (RFC 8285 § 4.3).
    pub(crate) fn write(&self, id: u8, frame_number: u16, out: &mut Vec<u8>) {
        out.extend([id, self.0.len() as u8, self.0[0]]);
        out.extend(frame_number.to_be_bytes());
        out.extend(&self.0[3..]);
    }
}

impl DependencyReader {
    /// Return the frame and layers of a packet, or None if its descriptor is malformed or names an unknown template.
    pub(crate) fn read(&mut self, descriptor: &DependencyDescriptor, seq: u64, time: u32) -> Option<PayloadDescriptor> {
        let mut bits = Bits { bytes: &descriptor.0, at: 0 };
        let (is_start, is_end, template_id) = (bits.flag()?, bits.flag()?, bits.read(6)?);
        bits.at += 16; // the frame number
        let mut flag = || bits.flag().unwrap_or(false); // the extended fields are optional
        let (has_structure, has_active_targets, has_own_indications) = (flag(), flag(), flag());
        bits.at += 2; // flags of the frame's references and chains, which only decoders need
        if has_structure
            && self.structure.as_ref().is_none_or(|known| known.seq < seq || known.seq - seq > MAX_REORDERING)
        {
            self.structure = Some(TemplateStructure::parse(&mut bits, seq, time)?);
        }
        let structure = self.structure.as_ref()?;
        let template =
            structure.templates.get(usize::from(template_id.wrapping_sub(structure.first_id)) % MAX_TEMPLATES)?;
        let targets = structure.target_layers.len();
        let own_indications = if has_own_indications && !has_structure {
            bits.at += if has_active_targets { targets } else { 0 };
            Some(bits.indications(targets)?)
        } else {
            None
        };
        let indications =
            || structure.target_layers.iter().zip(own_indications.as_ref().unwrap_or(&template.indications));
        let is_delta = time != structure.time;
        let mut frame = PayloadDescriptor::default();
        frame.temporal = template.temporal;
        frame.opens_temporal_layers = template.temporal == 0
            && indications().all(|(&layer, &indication)| layer != template.spatial || indication == SWITCH);
        frame.begins_picture = is_start && template.spatial == 0;
        frame.begins_keyframe = frame.begins_picture && has_structure;
        frame.spatial = SpatialFrame {
            layer: template.spatial,
            is_end,
            is_delta,
            depends_on_lower: false, // the indications of the lower frames say so
            is_discardable: is_delta
                && indications().all(|(&layer, &indication)| layer <= template.spatial || indication == NOT_PRESENT),
        };
        Some(frame)
    }
}

impl TemplateStructure {
    /// Parse the layers and decode target indications of the templates. The fields behind them only concern decoders.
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
        let mut target_layers = vec![0; targets];
        for template in &mut templates {
            template.indications = bits.indications(targets)?;
            for (layer, &indication) in target_layers.iter_mut().zip(&template.indications) {
                if indication != NOT_PRESENT {
                    *layer = template.spatial; // the templates are in ascending order
                }
            }
        }
        Some(Self { seq, time, first_id, templates, target_layers })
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

    fn indications(&mut self, targets: usize) -> Option<Vec<u8>> {
        (0..targets).map(|_| self.read(2)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Extended fields that define L2T1_KEY with template ids from 62: the key frames and delta frames of layer 0, then those of layer 1.
    const STRUCTURE: &str = "10000 111110 00001 00_10_00_11 1010 1000 0010 0010";

    /// Return the descriptor of a frame with a single packet. `extended` are the further fields, as binary digits.
    fn descriptor(template: u8, extended: &str) -> DependencyDescriptor {
        let digits: Vec<u8> = extended.bytes().filter(u8::is_ascii_digit).collect();
        let byte = |bits: &[u8]| bits.iter().zip((0..8).rev()).map(|(digit, shift)| (digit - b'0') << shift).sum();
        DependencyDescriptor([0xc0 | template, 1, 2].into_iter().chain(digits.chunks(8).map(byte)).collect())
    }

    #[test]
    fn dependency_descriptor_templates_give_a_frames_layer_and_whether_higher_layers_need_it() {
        let mut reader = DependencyReader::default();
        assert_eq!(reader.read(&descriptor(63, ""), 1, 0), None, "before the first key frame");
        let mut read = |template, extended, time| {
            let frame = reader.read(&descriptor(template, extended), u64::from(time), time)?;
            Some((frame.begins_keyframe, frame.spatial.layer, frame.spatial.is_delta, frame.spatial.is_discardable))
        };
        assert_eq!(read(62, STRUCTURE, 10), Some((true, 0, false, false)));
        assert_eq!(read(0, "", 10), Some((false, 1, false, false)));
        assert_eq!(read(63, "", 20), Some((false, 0, true, true)));
        assert_eq!(read(63, "01100 11 1011", 30), Some((false, 0, true, false)), "indications of its own");
        assert_eq!(read(2, "", 40), None, "no such template");
    }

    #[test]
    fn a_truncated_or_oversized_dependency_descriptor_structure_is_rejected() {
        let whole = descriptor(62, STRUCTURE).0;
        for length in 0..whole.len() {
            let truncated = DependencyDescriptor::new(&whole[..length]);
            assert_eq!(truncated.and_then(|cut| DependencyReader::default().read(&cut, 1, 1)), None, "{length}");
        }
        for next_layer in ["00", "01", "10"] {
            let endless =
                descriptor(0, &format!("10000 000000 00000 {} 11 {}", next_layer.repeat(64), "10".repeat(65)));
            assert_eq!(DependencyReader::default().read(&endless, 1, 1), None, "{next_layer}");
        }
    }
}
