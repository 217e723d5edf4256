//! Fuzzes the decoders of the media engine: video payloads, RTCP, and packets over TCP.
//!
//! Only single files are included, because their crates need str0m, whose cryptography takes minutes to build.
#![no_main]
#![allow(dead_code)]

#[path = "../../../sfu/src/descriptor.rs"]
mod descriptor;
#[path = "../../../media/src/framing.rs"]
mod framing;
#[path = "../../../sfu/src/keyframes.rs"]
mod keyframes;
#[path = "../../../sfu/src/rtcp.rs"]
mod rtcp;

use descriptor::PayloadDescriptor;
use libfuzzer_sys::fuzz_target;

/// Return the packets of a stream that arrives in these pieces, and whether it was valid to the end.
fn packets<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> (Vec<Vec<u8>>, bool) {
    let (mut received, mut found) = (Vec::new(), Vec::new());
    for piece in pieces {
        received.extend_from_slice(piece);
        if !framing::take_packets(&mut received, |packet| found.push(packet.to_vec())) {
            return (found, false);
        }
    }
    (found, true)
}

fuzz_target!(|bytes: &[u8]| {
    keyframes::starts_h264(bytes);
    keyframes::starts_h265(bytes);
    rtcp::parse(bytes, |_| {});
    for read in [PayloadDescriptor::vp8, PayloadDescriptor::vp9] {
        let Some(found) = read(bytes) else { continue };
        let mut copy = bytes.to_vec();
        found.renumber(0x7fff, 9).apply(&mut copy);
        let again = read(&copy).expect("it is as long as before");
        assert_eq!(again.picture.is_some(), found.picture.is_some());
        assert_eq!(again.base, found.base.map(|_| 9));
        assert_eq!((again.temporal, again.begins_keyframe), (found.temporal, found.begins_keyframe));
    }
    assert_eq!(packets(std::iter::once(bytes)), packets(bytes.chunks(3)), "however the stream is cut");
});
