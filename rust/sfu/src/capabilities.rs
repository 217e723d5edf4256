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
//! | H.264 | forwarded; `sdp/codecs.py` chooses Baseline with packetization mode 1, which every decoder has, if it is offered |
//! | RED for Opus (RFC 2198) | redundant copies are removed for receivers that have not negotiated RED |
//! | RTX, NACK, PLI, FIR, transport-wide feedback | end at the node, which retransmits and estimates for each connection |
//! | `sdes:mid`, `rtp-stream-id`, `repaired-rtp-stream-id`, `abs-send-time` | describe one connection; rewritten or dropped |
//! | `ssrc-audio-level` | forwarded to receivers that have negotiated it; the others lose only the level |
//! | `urn:3gpp:video-orientation` | not negotiated: senders rotate the frames themselves, because Firefox, FFmpeg and aiortc ignore it |
//! | dependency descriptor | not negotiated: key frames of AV1 are found without it, and its temporal layers are not dropped |
//! | `color-space`, `playout-delay`, `video-timing`, … | not negotiated |

use str0m::RtcConfig;
use str0m::rtp::{Extension, ExtensionMap};

/// Extension ids in offers of the node. Answers use the ids of the offer.
const EXTENSIONS: [(u8, Extension); 6] = [
    (1, Extension::AudioLevel),
    (2, Extension::AbsoluteSendTime),
    (3, Extension::TransportSequenceNumber),
    (4, Extension::RtpMid),
    (10, Extension::RtpStreamId),
    (11, Extension::RepairedRtpStreamId),
];

/// Restrict a str0m configuration to the codecs and header extensions that the node supports, with codecs in order of preference.
pub(crate) fn negotiable(settings: RtcConfig) -> RtcConfig {
    let mut extensions = ExtensionMap::empty();
    for (id, extension) in EXTENSIONS {
        extensions.set(id, extension);
    }
    settings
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
        .enable_g722(true, false)
}
