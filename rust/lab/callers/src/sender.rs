//! Synthetic video and audio, in packets like those of a browser.

use std::time::{Duration, Instant};

use str0m::Rtc;
use str0m::media::{MediaKind, Mid, Rid};
use str0m::rtp::{ExtensionValues, RtpWrite};

use crate::packet_metadata::{Clock, PacketMetadata, SIZE};
use crate::totals::Totals;

/// Simulcast layers and their bitrates in bits per second, as browsers use for 720p.
pub(crate) const LAYERS: [(&str, u32); 3] = [("q", 150_000), ("h", 500_000), ("f", 1_700_000)];
/// Default frame rate, in frames per second.
pub(crate) const FRAMES: u32 = 30;
const PACKET: usize = 1_100;
/// Size of a key frame relative to other frames.
const KEY: usize = 6;
/// Minimum interval between key frames, however many are requested.
const KEY_EVERY: Duration = Duration::from_millis(300);
const VOICE_EVERY: Duration = Duration::from_millis(20);
const VOICE: usize = 80;
/// Audio level in decibels relative to the maximum (RFC 6464).
const LOUD: i8 = -30;

/// Rates of the videos.
#[derive(Clone, Copy)]
pub(crate) struct VideoRate {
    /// Bitrate of a video without simulcast in bits per second, or 0 if no media is sent.
    pub(crate) bits: u32,
    /// Frames per second, at least 1.
    pub(crate) frames: u32,
}

/// Media section that sends.
pub(crate) struct Sender {
    mid: Mid,
    kind: MediaKind,
    layers: Vec<Layer>,
    frame: u32,
    pub(crate) due: Instant,
}

struct Layer {
    rid: Option<Rid>,
    /// Bitrate in bits per second, or None for the one of the command.
    rate: Option<u32>,
    seq: u64,
    wants_key: bool,
    last_key: Option<Instant>,
}

impl Sender {
    pub(crate) fn new(mid: Mid, kind: MediaKind, has_layers: bool, now: Instant) -> Self {
        let layer = |rid, rate| Layer { rid, rate, seq: 1_000, wants_key: true, last_key: None };
        let layers = if has_layers {
            LAYERS.iter().map(|&(rid, rate)| layer(Some(Rid::from(rid)), Some(rate))).collect()
        } else {
            vec![layer(None, None)]
        };
        Self { mid, kind, layers, frame: 0, due: now }
    }

    /// Start to send. `phase` spreads the packets of different senders over time.
    pub(crate) fn begin(&mut self, now: Instant, phase: u64) {
        self.due = now + Duration::from_micros(phase * 977 % 33_000);
    }

    pub(crate) fn request_key_frame(&mut self, mid: Mid, rid: Option<Rid>) {
        if mid == self.mid {
            for layer in self.layers.iter_mut().filter(|layer| rid.is_none() || layer.rid == rid) {
                layer.wants_key = true;
            }
        }
    }

    /// Send the next frame.
    pub(crate) fn send(&mut self, rtc: &mut Rtc, rate: VideoRate, clock: Clock, now: Instant, totals: &mut Totals) {
        let is_video = self.kind.is_video();
        let every = if is_video { Duration::from_secs(1) / rate.frames } else { VOICE_EVERY };
        self.due = (self.due + every).max(now - 5 * every); // after a delay, only some of the missed frames are sent
        let Some(pt) = rtc.media(self.mid).and_then(|media| media.remote_pts().first().copied()) else {
            return;
        };
        self.frame += 1;
        let time = self.frame.wrapping_mul(if is_video { 90_000 / rate.frames } else { 960 });
        for (number, layer) in self.layers.iter_mut().enumerate() {
            let is_key = !is_video || layer.is_time_for_key(now); // audio can be decoded from any packet on
            let size = if is_video {
                let usual = layer.rate.unwrap_or(rate.bits) / 8 / rate.frames;
                usual as usize * if is_key { KEY } else { 1 }
            } else {
                VOICE
            };
            let parts = size.div_ceil(PACKET).clamp(1, 127) as u8;
            let mut metadata = PacketMetadata {
                frame: self.frame,
                layer: number as u8,
                is_key,
                is_voice: !is_video,
                part: 0,
                parts,
                made: clock.at(now),
            };
            let mut direct = rtc.direct_api();
            let Some(stream) = direct.stream_tx_by_mid(self.mid, layer.rid) else { continue };
            for part in 0..parts {
                metadata.part = part;
                let mut payload = vec![0; (size / usize::from(parts)).clamp(SIZE, PACKET)];
                if is_video {
                    describe(&mut payload, &metadata);
                }
                metadata.write(&mut payload);
                let mut write = RtpWrite::new(pt, layer.seq.into(), time, now, payload)
                    .marker(!is_video || part + 1 == parts)
                    .nackable(is_video);
                if !is_video {
                    let level =
                        ExtensionValues { audio_level: Some(LOUD), voice_activity: Some(true), ..Default::default() };
                    write = write.ext_vals(level);
                }
                stream.write_rtp(write);
                layer.seq += 1;
                totals.sent += u64::from(is_video);
            }
        }
    }
}

impl Layer {
    fn is_time_for_key(&mut self, now: Instant) -> bool {
        let is_time = self.wants_key && self.last_key.is_none_or(|last| now - last > KEY_EVERY);
        if is_time {
            self.wants_key = false;
            self.last_key = Some(now);
        }
        is_time
    }
}

/// Write a VP8 payload descriptor (RFC 7741 § 4.2), and the start of a frame (RFC 6386 § 9.1).
fn describe(payload: &mut [u8], metadata: &PacketMetadata) {
    let is_first = metadata.part == 0;
    let [high, low] = (metadata.frame as u16 & 0x7fff | 0x8000).to_be_bytes();
    payload[..6].copy_from_slice(&[if is_first { 0x90 } else { 0x80 }, 0xe0, high, low, low, 0]);
    payload[6] = u8::from(!(is_first && metadata.is_key));
    if is_first && metadata.is_key {
        payload[9..16].copy_from_slice(&[0x9d, 1, 0x2a, 0, 5, 0xd0, 2]);
    }
}
