//! A shared screen with two simulcast layers, which shows slides or plays a video.

use std::time::{Duration, Instant};

use palaver_sfu::{Mid, Section};
use str0m::change::SdpAnswer;
use str0m::media::{Direction, MediaKind, Simulcast, SimulcastLayer};

use super::{Client, Encoding, RIDS, Studio};

const SLIDE_INTERVAL: Duration = Duration::from_secs(6);
/// Bytes of a slide or a key frame in each layer.
const SLIDE_SIZES: [usize; 2] = [40_000, 120_000];
/// Bytes of a frame without changes in each layer.
const STILL_SIZES: [usize; 2] = [125, 300];
/// Bitrate of a video in each layer, in bits per second.
const VIDEO_RATES: [f64; 2] = [300e3, 1.5e6];

pub(crate) struct SharedScreen {
    pub(super) mid: Mid,
    pub(super) encodings: [Encoding; 2],
    pub(crate) plays_video: bool,
    pub(crate) frame_interval: Duration,
    next_frame: Instant,
    next_slide: Instant,
}

impl SharedScreen {
    /// Send a frame if one is due.
    pub(super) fn capture(&mut self, client: &mut Client, begin: Instant, now: Instant) {
        if now < self.next_frame {
            return;
        }
        self.next_frame += self.frame_interval;
        let is_new_slide = now >= self.next_slide;
        if is_new_slide {
            self.next_slide += SLIDE_INTERVAL;
        }
        for (layer, encoding) in self.encodings.iter_mut().enumerate() {
            encoding.size = if encoding.needs_key || is_new_slide && !self.plays_video {
                SLIDE_SIZES[layer]
            } else if self.plays_video {
                (VIDEO_RATES[layer] / 8.0 * self.frame_interval.as_secs_f64()) as usize
            } else {
                STILL_SIZES[layer]
            };
        }
        client.send_frame(self.mid, &mut self.encodings, &[0; 4], begin, now);
    }
}

impl Studio {
    /// Make the camera's client share slides at five frames a second. Return the index of the viewer's section for the screen.
    pub(crate) fn share_screen(&mut self) -> usize {
        let mut simulcast = Simulcast::new();
        RIDS[..2].iter().for_each(|rid| simulcast.add_send_layer(SimulcastLayer::new(rid)));
        let mut changes = self.camera.rtc.sdp_api();
        let mid = changes.add_media(MediaKind::Video, Direction::SendOnly, None, None, Some(simulcast));
        let (offer, pending) = changes.apply().unwrap();
        let answer = self.sfu.answer(1, &offer.to_sdp_string(), self.now).unwrap();
        self.camera.rtc.sdp_api().accept_answer(pending, SdpAnswer::from_sdp_string(&answer).unwrap()).unwrap();
        self.shared_screen = Some(SharedScreen {
            mid,
            encodings: [(); 2].map(|()| Encoding { is_on: true, key_size: 1, needs_key: true, ..Encoding::default() }),
            plays_video: false,
            frame_interval: Duration::from_millis(200),
            next_frame: self.now,
            next_slide: self.now + SLIDE_INTERVAL,
        });
        self.watch_in_new_section(Section { peer: 1, mid })
    }
}
