//! Payload descriptors of VP8 (RFC 7741 § 4.2) and VP9 (RFC 9628 § 4.2): frame and layers of a packet, and the counters that the
//! node rewrites for each receiver.

use str0m::format::Codec;

const EXTENDED: u8 = 0x80;
const STARTS_PARTITION: u8 = 0x10;
const PARTITION: u8 = 0x07;
const HAS_PICTURE: u8 = 0x80;
const HAS_TL0PICIDX: u8 = 0x40;
const HAS_TEMPORAL: u8 = 0x20;
const HAS_KEYIDX: u8 = 0x10;
/// Flag (M) in the first byte of a picture id that has 15 bits instead of 7.
const LONG_ID: u8 = 0x80;
const LAYER_SYNC: u8 = 0x20;
/// Inverse key frame flag (P) in the first byte of a VP8 frame, set if the frame depends on earlier frames.
const INTER: u8 = 0x01;
const VP9_HAS_PICTURE: u8 = 0x80;
const VP9_IS_INTER_PREDICTED: u8 = 0x40;
const VP9_HAS_LAYERS: u8 = 0x20;
const VP9_IS_FLEXIBLE: u8 = 0x10;
const VP9_STARTS_FRAME: u8 = 0x08;
const VP9_ENDS_FRAME: u8 = 0x04;
/// Flag (Z) of a frame that the higher spatial layers of its picture do not refer to.
const VP9_IS_NO_REFERENCE: u8 = 0x01;
const VP9_SWITCHES_UP: u8 = 0x10;
const VP9_SPATIAL_LAYER: u8 = 0x0e;
/// Flag (D) of a frame that refers to the next lower spatial layer of its picture.
const VP9_DEPENDS_ON_LOWER: u8 = 0x01;

/// Content of a payload descriptor, or the same information from the dependency descriptor of AV1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PayloadDescriptor {
    /// Picture id, with 7 or 15 bits.
    pub(crate) picture: Option<u16>,
    has_long_id: bool,
    /// Byte offset of the picture id in the payload, for rewriting the id. `base_at` is the offset of TL0PICIDX.
    picture_at: u8,
    base_at: u8,
    /// Whether picture ids must be renumbered without gaps when the node drops frames. False for VP9, whose frames refer to other frames by
    /// the difference of their ids.
    pub(crate) closes_gaps: bool,
    /// Counter of the frames in the lowest temporal layer (TL0PICIDX).
    pub(crate) base: Option<u8>,
    pub(crate) temporal: u8,
    /// Whether the frame is a switching point, at which a receiver of lower temporal layers can start to decode this temporal layer.
    pub(crate) is_switching_point: bool,
    /// Whether a receiver of the frame can start to decode all higher temporal layers after the frame.
    pub(crate) opens_temporal_layers: bool,
    pub(crate) begins_picture: bool,
    pub(crate) begins_keyframe: bool,
    pub(crate) spatial: SpatialFrame,
}

/// Position of a packet among the spatial layers of a picture (SVC). A picture consists of one frame for each layer, lowest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SpatialFrame {
    /// Spatial layer; 0 is the lowest.
    pub(crate) layer: u8,
    /// Whether the packet is the last one of its frame.
    pub(crate) is_end: bool,
    /// Whether the frame refers to earlier pictures. No frame of a key picture does.
    pub(crate) is_delta: bool,
    /// Whether the frame refers to the next lower layer of its picture.
    pub(crate) depends_on_lower: bool,
    /// Whether higher layers can be decoded without the frame. With K-SVC, this holds for all frames outside of key pictures.
    pub(crate) is_discardable: bool,
}

/// Bytes to overwrite in a VP8 or VP9 payload, so that one receiver gets its own picture id and TL0PICIDX.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PayloadPatch {
    writes: [(u8, u8); 3],
    count: u8,
}

impl PayloadDescriptor {
    /// Parse the descriptor of a packet. Return None if it is malformed, or if the codec has none.
    pub(crate) fn parse(codec: Codec, payload: &[u8]) -> Option<Self> {
        match codec {
            Codec::Vp8 => Self::vp8(payload),
            Codec::Vp9 => Self::vp9(payload),
            _ => None,
        }
    }

    /// Parse the descriptor of a VP8 packet. Return None if it is malformed.
    pub(crate) fn vp8(payload: &[u8]) -> Option<Self> {
        let mut bytes = payload.iter().copied();
        let first = bytes.next()?;
        let flags = if first & EXTENDED != 0 { bytes.next()? } else { 0 };
        let mut vp8 = Self { picture_at: 2, closes_gaps: true, ..Self::default() };
        if flags & HAS_PICTURE != 0 {
            vp8.read_picture_id(&mut bytes)?;
        }
        if flags & HAS_TL0PICIDX != 0 {
            vp8.base_at = vp8.picture_end();
            vp8.base = Some(bytes.next()?);
        }
        if flags & (HAS_TEMPORAL | HAS_KEYIDX) != 0 {
            let byte = bytes.next()?;
            if flags & HAS_TEMPORAL != 0 {
                vp8.temporal = byte >> 6;
                vp8.is_switching_point = byte & LAYER_SYNC != 0;
            }
        }
        let data = bytes.next()?;
        vp8.begins_picture = first & STARTS_PARTITION != 0 && first & PARTITION == 0;
        vp8.begins_keyframe = vp8.begins_picture && data & INTER == 0;
        Some(vp8)
    }

    /// Parse the descriptor of a VP9 packet. Return None if it is malformed.
    pub(crate) fn vp9(payload: &[u8]) -> Option<Self> {
        let mut bytes = payload.iter().copied();
        let first = bytes.next()?;
        let mut vp9 = Self { picture_at: 1, ..Self::default() };
        if first & VP9_HAS_PICTURE != 0 {
            vp9.read_picture_id(&mut bytes)?;
        }
        let is_delta = first & VP9_IS_INTER_PREDICTED != 0;
        if first & VP9_HAS_LAYERS != 0 {
            let layers = bytes.next()?;
            vp9.temporal = layers >> 5;
            vp9.opens_temporal_layers = layers & VP9_SWITCHES_UP != 0;
            vp9.spatial = SpatialFrame {
                layer: (layers & VP9_SPATIAL_LAYER) >> 1,
                is_end: first & VP9_ENDS_FRAME != 0,
                is_delta,
                depends_on_lower: layers & VP9_DEPENDS_ON_LOWER != 0,
                is_discardable: is_delta && first & VP9_IS_NO_REFERENCE != 0,
            };
            if first & VP9_IS_FLEXIBLE == 0 {
                vp9.base_at = vp9.picture_end() + 1;
                vp9.base = Some(bytes.next()?);
            }
        }
        bytes.next()?;
        vp9.begins_picture = first & VP9_STARTS_FRAME != 0 && vp9.spatial.layer == 0;
        vp9.begins_keyframe = vp9.begins_picture && !is_delta;
        Some(vp9)
    }

    fn read_picture_id(&mut self, bytes: &mut impl Iterator<Item = u8>) -> Option<()> {
        let high = bytes.next()?;
        self.has_long_id = high & LONG_ID != 0;
        self.picture =
            Some(if self.has_long_id { u16::from_be_bytes([high & !LONG_ID, bytes.next()?]) } else { u16::from(high) });
        Some(())
    }

    fn picture_end(&self) -> u8 {
        self.picture_at + u8::from(self.picture.is_some()) + u8::from(self.has_long_id)
    }

    fn picture_plus(&self, offset: u16) -> Option<u16> {
        self.picture.map(|id| id.wrapping_add(offset) & if self.has_long_id { 0x7fff } else { 0x7f })
    }

    /// Return whether the packet begins the picture whose id directly follows that of `previous`.
    pub(crate) fn begins_picture_after(&self, previous: &Self) -> bool {
        self.begins_picture && self.picture.is_some() && self.picture == previous.picture_plus(1)
    }

    /// Add offsets to the picture id and TL0PICIDX, here and in the payload that the descriptor was parsed from.
    pub(crate) fn shift(&mut self, pictures: u16, bases: u8, payload: &mut [u8]) {
        (self.picture, self.base) = (self.picture_plus(pictures), self.base.map(|base| base.wrapping_add(bases)));
        self.renumber(self.picture.unwrap_or(0), self.base.unwrap_or(0)).apply(payload);
    }

    /// Return the patch that replaces the picture id and TL0PICIDX.
    pub(crate) fn renumber(&self, picture: u16, base: u8) -> PayloadPatch {
        let mut patch = PayloadPatch::default();
        let mut at = self.picture_at;
        if self.picture.is_some() {
            let [high, low] = picture.to_be_bytes();
            if self.has_long_id {
                patch.put(at, high | LONG_ID);
                at += 1;
            }
            patch.put(at, if self.has_long_id { low } else { low & !LONG_ID });
        }
        if self.base.is_some() {
            patch.put(self.base_at, base);
        }
        patch
    }
}

impl PayloadPatch {
    fn put(&mut self, at: u8, byte: u8) {
        self.writes[usize::from(self.count)] = (at, byte);
        self.count += 1;
    }

    /// Apply the patch to the payload that it was made for, or to a copy.
    pub(crate) fn apply(&self, payload: &mut [u8]) {
        for &(at, byte) in &self.writes[..usize::from(self.count)] {
            payload[usize::from(at)] = byte;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn renumbered(payload: &[u8], picture: u16, base: u8) -> Vec<u8> {
        let mut copy = payload.to_vec();
        PayloadDescriptor::vp8(payload).unwrap_or_default().renumber(picture, base).apply(&mut copy);
        copy
    }

    #[test]
    fn key_frames_and_temporal_layers_of_vp9_are_found_and_renumbered() {
        let key = [0xaa, 0x81, 0x02, 0x10, 7, 0x18, 0]; // non-flexible, with a scalability structure
        let vp9 = PayloadDescriptor::vp9(&key).unwrap_or_default();
        assert_eq!((vp9.picture, vp9.base, vp9.temporal, vp9.opens_temporal_layers), (Some(0x102), Some(7), 0, true));
        assert!(vp9.begins_picture && vp9.begins_keyframe);
        let mut copy = key;
        vp9.renumber(0x7fff, 9).apply(&mut copy);
        assert_eq!(copy, [0xaa, 0xff, 0xff, 0x10, 9, 0x18, 0]);

        let upper = PayloadDescriptor::vp9(&[0xa8, 0x11, 0x12, 7, 0]).unwrap_or_default(); // the second spatial layer of a key frame
        assert!(!upper.begins_picture && !upper.begins_keyframe);
        let inter = PayloadDescriptor::vp9(&[0xe8, 0x11, 0x50, 7, 0]).unwrap_or_default();
        assert_eq!((inter.begins_keyframe, inter.temporal, inter.opens_temporal_layers), (false, 2, true));
        let flexible = PayloadDescriptor::vp9(&[0xf8, 0x11, 0x20, 0x02, 0]).unwrap_or_default();
        assert_eq!((flexible.picture, flexible.base, flexible.temporal), (Some(0x11), None, 1));
        assert!((0..5).all(|length| PayloadDescriptor::vp9(&key[..length]).is_none()));
    }

    #[test]
    fn vp8_picture_ids_of_7_and_15_bits_are_read_and_rewritten() {
        let long = [0x90, 0xe0, 0x81, 0x02, 7, 0x60, 0];
        let vp8 = PayloadDescriptor::vp8(&long).unwrap_or_default();
        assert_eq!((vp8.picture, vp8.base, vp8.temporal, vp8.is_switching_point), (Some(0x102), Some(7), 1, true));
        assert!(vp8.begins_picture && vp8.begins_keyframe);
        assert_eq!(renumbered(&long, 0x7fff, 9), [0x90, 0xe0, 0xff, 0xff, 9, 0x60, 0]);
        let short = [0x90, 0xc0, 0x11, 7, 1];
        let vp8 = PayloadDescriptor::vp8(&short).unwrap_or_default();
        assert_eq!((vp8.picture, vp8.base, vp8.begins_keyframe), (Some(0x11), Some(7), false));
        assert_eq!(renumbered(&short, 0x181, 8), [0x90, 0xc0, 0x01, 8, 1]);
        assert_eq!(renumbered(&[0x90, 0x40, 7, 1], 5, 9), [0x90, 0x40, 9, 1]);
        assert_eq!(renumbered(&[0x10, 1], 5, 9), [0x10, 1]);
    }

    #[test]
    fn a_truncated_vp8_descriptor_is_rejected() {
        let whole = [0x90, 0xf0, 0x81, 0x02, 7, 0x60, 0];
        assert!(PayloadDescriptor::vp8(&whole).is_some());
        assert!((0..whole.len()).all(|length| PayloadDescriptor::vp8(&whole[..length]).is_none()));
    }
}
