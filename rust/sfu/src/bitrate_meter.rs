//! Bitrate measurement for a simulcast layer and its temporal layers.

use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_millis(500);
/// Time without a packet after which a temporal layer counts as inactive.
const INACTIVE_AFTER: Duration = Duration::from_secs(2);
/// Overhead of headers and encryption for each packet, in bytes.
const PACKET_OVERHEAD: usize = 60;
/// Number of temporal layers that VP8 and VP9 can have (RFC 7741 § 4.2, RFC 9628 § 4.2).
const TEMPORAL_LAYERS: usize = 8;

#[derive(Default)]
pub(crate) struct BitrateMeter {
    since: Option<Instant>,
    /// Bytes received for each temporal layer in the current measurement window.
    bytes: [usize; TEMPORAL_LAYERS],
    /// Bitrate of each temporal layer in bits per second, or None until the first window has ended.
    rates: Option<[f64; TEMPORAL_LAYERS]>,
    last_packet: [Option<Instant>; TEMPORAL_LAYERS],
    /// Time of the first packet, and the bytes from then until the first window has ended.
    total: Option<(Instant, usize)>,
}

impl BitrateMeter {
    /// Count a packet for `average`. This includes the packets that are not given to `add`.
    pub(crate) fn add_to_average(&mut self, payload: usize, now: Instant) {
        if self.rates.is_none() {
            self.total.get_or_insert((now, 0)).1 += payload + PACKET_OVERHEAD;
        }
    }

    /// Return the average bitrate since the first packet, in bits per second. Valid only while there is no `rate`.
    pub(crate) fn average(&self, now: Instant) -> Option<f64> {
        let (since, bytes) = self.total?;
        Some(bytes as f64 * 8.0 / now.saturating_duration_since(since).max(WINDOW).as_secs_f64())
    }

    pub(crate) fn add(&mut self, payload: usize, temporal: u8, now: Instant) {
        let since = *self.since.get_or_insert(now);
        let elapsed = now.saturating_duration_since(since);
        if elapsed >= WINDOW {
            let measured = self.bytes.map(|bytes| bytes as f64 * 8.0 / elapsed.as_secs_f64());
            let before = self.rates.unwrap_or(measured);
            self.rates = Some(std::array::from_fn(|layer| (before[layer] + measured[layer]) / 2.0));
            (self.since, self.bytes) = (Some(now), [0; TEMPORAL_LAYERS]);
        }
        let layer = usize::from(temporal) % TEMPORAL_LAYERS;
        self.bytes[layer] += payload + PACKET_OVERHEAD;
        self.last_packet[layer] = Some(now);
    }

    /// Return the bitrate of all temporal layers up to `highest`, in bits per second.
    pub(crate) fn rate(&self, highest: u8) -> Option<f64> {
        Some(self.rates?.iter().take(usize::from(highest) + 1).sum())
    }

    /// Return the active temporal layers in ascending order.
    pub(crate) fn temporal_layers(&self, now: Instant) -> impl Iterator<Item = u8> {
        let is_active = move |last_packet: &Option<Instant>| last_packet.is_some_and(|at| now < at + INACTIVE_AFTER);
        self.last_packet.iter().zip(0..).filter(move |(last_packet, _)| is_active(last_packet)).map(|(_, layer)| layer)
    }
}
