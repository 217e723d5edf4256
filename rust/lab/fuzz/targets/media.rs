//! Fuzzes the decoders of the media engine: video payloads and RTCP. Their modules are private, so the target includes the files.
#![no_main]
#![allow(dead_code)]

#[path = "../../../sfu/src/dependencies.rs"]
mod dependencies;
#[path = "../../../sfu/src/descriptor.rs"]
mod descriptor;
#[path = "../../../sfu/src/keyframes.rs"]
mod keyframes;
#[path = "../../../sfu/src/rtcp.rs"]
mod rtcp;

use dependencies::{DependencyDescriptor, DependencyReader, ForwardedLayers};
use descriptor::PayloadDescriptor;
use libfuzzer_sys::fuzz_target;
use str0m::format::Codec;

fuzz_target!(|bytes: &[u8]| {
    keyframes::starts_h26x(Codec::H264, bytes);
    keyframes::starts_h26x(Codec::H265, bytes);
    rtcp::parse(bytes, |_| {});
    let mut reader = DependencyReader::default();
    for (mut descriptor, seq) in bytes.chunks(64).filter_map(DependencyDescriptor::new).zip(0..) {
        reader.read(&mut descriptor, seq, seq as u32);
        descriptor.write(1, 0, ForwardedLayers { spatial: Some(1), temporal: 1 }, &mut Vec::new());
    }
    for read in [PayloadDescriptor::vp8, PayloadDescriptor::vp9] {
        let Some(found) = read(bytes) else { continue };
        let mut copy = bytes.to_vec();
        found.renumber(0x7fff, 9).apply(&mut copy);
        let again = read(&copy).expect("it is as long as before");
        assert_eq!(again.picture.is_some(), found.picture.is_some());
        assert_eq!(again.base, found.base.map(|_| 9));
        assert_eq!((again.temporal, again.begins_keyframe), (found.temporal, found.begins_keyframe));
    }
});
