//! Codecs and RTP header extensions that the node negotiates.
//!
//! Publishers and subscribers negotiate with the node separately. So a publisher must not use anything that only some subscribers
//! understand, unless the node removes or translates it for the others:
//!
//! | feature | handling |
//! |---|---|
//! | Opus, VP8 | forwarded; every receiver has them (RFC 7742 § 5, RFC 7874 § 3) |
//! | VP9, AV1, H.265, G.711, G.722 | forwarded; last in answers, so clients choose them only on purpose. `LayerSelectionReason::Codec` for others |
//! | profiles of VP9, AV1, H.265 | only the one that every decoder has |
//! | Opus with two channels | only if the offer asks for it; every decoder mixes down |
//! | H.264 | forwarded; `sdp/codecs.py` chooses Constrained Baseline with packetization mode 1, which every decoder has, if it is offered |
//! | RED for Opus (RFC 2198) | receivers without RED get the primary payloads, and the copies of lost packets as packets of their own |
//! | RTX, NACK, PLI, FIR, transport-wide feedback | end at the node, which retransmits and estimates for each connection |
//! | `sdes:mid`, `rtp-stream-id`, `repaired-rtp-stream-id`, `abs-send-time` | describe one connection; rewritten or dropped |
//! | `ssrc-audio-level` | forwarded to receivers that have negotiated it; the others lose only the level |
//! | `urn:3gpp:video-orientation` | not negotiated: senders rotate the frames themselves, because Firefox, FFmpeg and aiortc ignore it |
//! | dependency descriptor | forwarded with AV1; receivers without it get the lowest spatial layer. See `sdp/agreement.py` for senders |
//! | `color-space`, `playout-delay`, `video-timing`, … | not negotiated |

use str0m::RtcConfig;
use str0m::format::{Codec, CodecConfig, PayloadParams};
use str0m::media::{Mid, Pt};
use str0m::rtp::{Extension, ExtensionMap, ExtensionSerializer, ExtensionValues};

use crate::dependencies::DependencyDescriptor;

const DEPENDENCY_DESCRIPTOR_URI: &str =
    "https://aomediacodec.github.io/av1-rtp-spec/#dependency-descriptor-rtp-header-extension";
const DEPENDENCY_DESCRIPTOR_ID: u8 = 12;

/// `profile-level-id` of the H.264 format that subscribers get, if they have negotiated it.
const CONSTRAINED_BASELINE: u32 = 0x42_e0_1f;

/// Extension ids in offers of the node. Answers use the ids of the offer.
const EXTENSIONS: [(u8, Extension); 6] = [
    (1, Extension::AudioLevel),
    (2, Extension::AbsoluteSendTime),
    (3, Extension::TransportSequenceNumber),
    (4, Extension::RtpMid),
    (10, Extension::RtpStreamId),
    (11, Extension::RepairedRtpStreamId),
];

/// Adapter that makes str0m keep the dependency descriptor of an incoming packet.
#[derive(Debug)]
struct DependencyDescriptorSerializer;

impl ExtensionSerializer for DependencyDescriptorSerializer {
    fn write_to(&self, _: &mut [u8], _: &ExtensionValues) -> usize {
        0 // str0m sends no media
    }

    fn parse_value(&self, bytes: &[u8], values: &mut ExtensionValues) -> bool {
        DependencyDescriptor::new(bytes).map(|descriptor| values.user_values.set(descriptor)).is_some()
    }

    fn is_video(&self) -> bool {
        true
    }

    fn is_audio(&self) -> bool {
        false
    }
}

/// Return the header extension for the dependency descriptor, which str0m does not know itself.
pub(crate) fn dependency_extension() -> Extension {
    Extension::with_serializer(DEPENDENCY_DESCRIPTOR_URI, DependencyDescriptorSerializer)
}

/// Restrict a str0m configuration to the codecs and header extensions that the node supports, with codecs in order of preference.
pub(crate) fn negotiable(settings: RtcConfig) -> RtcConfig {
    let mut extensions = ExtensionMap::empty();
    for (id, extension) in EXTENSIONS {
        extensions.set(id, extension);
    }
    extensions.set(DEPENDENCY_DESCRIPTOR_ID, dependency_extension());
    let mut settings = settings
        .set_extension_map(extensions)
        .clear_codecs()
        .enable_opus(true, true)
        .enable_vp8(true)
        .enable_h264(true)
        .enable_vp9(true)
        .enable_av1(true)
        .enable_h265(true)
        .enable_pcmu(true, false)
        .enable_pcma(true, false)
        .enable_g722(true, false);
    let opus = settings.codec_config().iter_mut().filter(|format| format.spec().codec == Codec::Opus);
    opus.for_each(|format| format.set_fb_nack(true)); // `sdp/answer.py` removes the line unless the offer has it
    settings
}

/// Set of RTP payload types.
#[derive(Clone, Copy)]
pub(crate) struct PayloadTypeSet(u128);

impl PayloadTypeSet {
    pub(crate) fn contains(self, pt: Pt) -> bool {
        self.0.checked_shr(u32::from(*pt)).is_some_and(|bits| bits & 1 == 1)
    }
}

/// Return the mid of each media section of an SDP, with the payload types on its m= line.
pub(crate) fn read_payload_types(sdp: &str) -> impl Iterator<Item = (Mid, PayloadTypeSet)> {
    sdp.split("\nm=").skip(1).filter_map(|section| {
        let mut lines = section.lines();
        let types = lines.next()?.split(' ').skip(3).filter_map(|pt| 1u128.checked_shl(pt.parse().ok()?));
        let mid = lines.find_map(|line| line.strip_prefix("a=mid:"))?;
        Some((Mid::from(mid), PayloadTypeSet(types.fold(0, |set, bit| set | bit))))
    })
}

/// Return the format in which a subscriber's section receives packets of the format `sent`, if the section has a matching one.
///
/// `is_negotiated` tells whether the section has a payload type. H.264 profiles need not match, because decoders read the profile from
/// the stream, and support more profiles than they declare.
pub(crate) fn outgoing_format(
    formats: &CodecConfig,
    sent: PayloadParams,
    is_negotiated: impl Fn(Pt) -> bool,
) -> Option<PayloadParams> {
    if sent.spec().codec != Codec::H264 {
        return formats.match_params(sent).copied().filter(|format| is_negotiated(format.pt()));
    }
    let mode = |format: &PayloadParams| format.spec().format.packetization_mode.unwrap_or(0);
    formats
        .iter()
        .filter(|format| {
            format.spec().codec == Codec::H264 && mode(format) == mode(&sent) && is_negotiated(format.pt())
        })
        .min_by_key(|format| format.spec().format.profile_level_id != Some(CONSTRAINED_BASELINE))
        .copied()
}
