//! A sender that continues its video with a new SSRC. `forwarding.rs` covers audio.

use std::time::Duration;

use crate::pipes::{SIZES, assert_uninterrupted};
use crate::studio::{Studio, longest_freeze};
use crate::two_links::{Layers, RTX, TwoLinks};

/// Check that the viewer's sequence numbers, timestamps and picture ids had no jump in the latest run.
fn assert_continuous(call: &TwoLinks) {
    assert!(call.viewer.has_consecutive_numbers());
    assert!(call.viewer.originals().is_sorted_by(|one, next| next.timestamp.wrapping_sub(one.timestamp) < 90_000));
    assert!(call.pictures.is_sorted_by(|one, next| next.wrapping_sub(*one) <= 1), "{:?}", call.pictures);
}

#[test]
fn video_continues_with_a_new_ssrc_whatever_its_numbers() {
    for (layers, omitted) in [(Layers::Single, &[][..]), (Layers::Single, &[RTX]), (Layers::Rids, &[])] {
        let mut call = TwoLinks::new(layers, omitted, &[]);
        call.adapts = true;
        for (ssrc, seq, has_keyframe) in [(10, 5, true), (20, 65_500, true), (30, 100, false), (40, 30_000, false)] {
            call.restart(ssrc, false, seq);
            call.needs_keyframe = has_keyframe;
            let seen = call.run(2.0);
            assert!(seen.frozen == 0.0 && seen.shown >= if has_keyframe { 1.0 } else { 0.9 }, "{seq}: {seen:?}");
            assert_eq!(call.keyframe_requests(), usize::from(!has_keyframe));
            assert_continuous(&call);
        }
    }
}

#[test]
fn late_packets_of_the_old_ssrc_disturb_neither_the_new_one_nor_its_repair() {
    for (layers, keeps_rtx) in [(Layers::Single, false), (Layers::Rids, false), (Layers::Single, true)] {
        let mut call = TwoLinks::new(layers, &[], &[]);
        call.adapts = true;
        call.restart(10, keeps_rtx, 20_000); // the first packets of an SSRC name their section
        call.needs_keyframe = true;
        call.run(0.04);
        call.withhold_frame(1.0);
        call.run(0.2);
        call.restart(20, keeps_rtx, 100);
        call.needs_keyframe = true;
        call.run(0.2);
        call.deliver_withheld();
        call.withhold_frame(0.04);
        assert_eq!((call.run(4.0).shown, call.keyframe_requests()), (1.0, 0), "keeps RTX: {keeps_rtx}");
        assert_continuous(&call);
    }
}

#[test]
fn a_sender_can_return_to_an_earlier_ssrc() {
    let mut call = TwoLinks::new(Layers::Single, &[], &[]);
    call.adapts = true;
    for (ssrc, seq) in [(10, 100), (20, 9_000), (10, 1_000), (20, 10_000)] {
        call.restart(ssrc, false, seq);
        let seen = call.run(3.0);
        assert!(seen.frozen < 1.0, "{seq}: {seen:?}");
        assert_continuous(&call);
    }
}

#[test]
fn simulcast_layers_restart_independently_for_viewers_at_any_shard_or_node() {
    let (mut piped, mut sharded) = (Studio::piped(SIZES, None, None), Studio::sharded(SIZES, None, None));
    piped.watch_pipe(1);
    sharded.sfu.subscribe(sharded.source(), sharded.outlet(), sharded.now);
    for mut studio in [Studio::new(SIZES), piped, sharded] {
        studio.patience = Duration::from_secs(60);
        studio.go_on(5.0);
        studio.restart_encoder(1, 9_000);
        let mut seen = studio.go_on(1.0);
        assert_uninterrupted(&seen, 1.0);
        (0..3).for_each(|layer| studio.restart_encoder(layer, 300));
        seen.extend(studio.go_on(0.3));
        assert!(longest_freeze(&seen) < Duration::from_millis(200));
        assert_uninterrupted(&studio.go_on(1.0), 1.0);
        studio.wish(1, 2);
        assert_eq!(studio.go_on(1.0).last().unwrap().layer, 1);
    }
}
