//! Bitrate measurement for a simulcast layer and its temporal layers.
//!
//! A *burst* is a short time with many times the steady bitrate, such as a new slide on a still screen. The pacer spreads a burst over
//! seconds, so a burst does not count at the bitrate at which it arrives.

use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_millis(500);
/// Time without a packet after which a temporal layer counts as inactive.
const INACTIVE_AFTER: Duration = Duration::from_secs(2);
/// Overhead of headers and encryption for each packet, in bytes.
const PACKET_OVERHEAD: usize = 60;
/// Number of temporal layers that VP8 and VP9 can have (RFC 7741 § 4.2, RFC 9628 § 4.2).
const TEMPORAL_LAYERS: usize = 8;
/// Factor and margin, in bits per second, by which a window must exceed the steady bitrate to be part of a burst.
const BURST_FACTOR: f64 = 4.0;
const BURST_MARGIN: f64 = 200e3;
/// Duration from which a high bitrate is no burst, but the new steady bitrate.
const MAX_BURST_DURATION: Duration = Duration::from_millis(1_500);
/// Time over which the latest burst is spread. The bitrate reserves the bandwidth for sending another such burst within this time.
const BURST_SPREAD: Duration = Duration::from_secs(4);
/// Time constant of the average bitrate of bursts, which matters if bursts are frequent.
const BURST_AVERAGE_TIME: Duration = Duration::from_secs(10);
/// Time after its latest burst for which a layer counts as bursty.
const BURST_MEMORY: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct BitrateMeter {
    since: Option<Instant>,
    /// Bytes received for each temporal layer in the current measurement window.
    bytes: [usize; TEMPORAL_LAYERS],
    /// Steady bitrate of each temporal layer in bits per second, or None until the first window has ended.
    rates: Option<[f64; TEMPORAL_LAYERS]>,
    last_packet: [Option<Instant>; TEMPORAL_LAYERS],
    /// Time of the first packet, and the bytes from then until the first window has ended.
    total: Option<(Instant, usize)>,
    /// Recent bursts, or None for a steady layer. Boxed because few layers have bursts.
    bursts: Option<Box<Bursts>>,
}

struct Bursts {
    /// Start of the latest burst.
    start: Instant,
    /// End of the latest window of the latest burst.
    end: Instant,
    /// Size of the latest burst in bits.
    bits: f64,
    /// Exponential average of the bitrate of all bursts, in bits per second.
    average: f64,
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
            if !self.record_burst(since, now) {
                self.rates = Some(std::array::from_fn(|layer| (before[layer] + measured[layer]) / 2.0));
            }
            (self.since, self.bytes) = (Some(now), [0; TEMPORAL_LAYERS]);
        }
        let layer = usize::from(temporal) % TEMPORAL_LAYERS;
        self.bytes[layer] += payload + PACKET_OVERHEAD;
        self.last_packet[layer] = Some(now);
    }

    /// Update the bursts at the end of the window that began at `since`. Return whether the window is part of a burst.
    fn record_burst(&mut self, since: Instant, now: Instant) -> bool {
        let (bits, elapsed) = (self.window_bits(), now - since);
        self.bursts.take_if(|bursts| now > bursts.end + BURST_MEMORY);
        if let Some(bursts) = &mut self.bursts {
            bursts.average *= (-elapsed.div_duration_f64(BURST_AVERAGE_TIME)).exp();
        }
        if !self.is_window_burst() {
            return false;
        }
        let bursts =
            self.bursts.get_or_insert_with(|| Box::new(Bursts { start: since, end: since, bits: 0.0, average: 0.0 }));
        // The packets of a window arrive within `WINDOW`, so a much longer window ends with silence, which separates two bursts.
        let end = if elapsed < MAX_BURST_DURATION { now } else { since + WINDOW };
        if bursts.end < since {
            (bursts.start, bursts.bits) = (since, 0.0);
        }
        (bursts.end, bursts.bits) = (end, bursts.bits + bits);
        bursts.average += bits / BURST_AVERAGE_TIME.as_secs_f64();
        if end >= bursts.start + MAX_BURST_DURATION {
            self.rates = Some(self.bytes.map(|bytes| bytes as f64 * 8.0 / elapsed.as_secs_f64()));
            self.bursts = None;
        }
        true
    }

    fn window_bits(&self) -> f64 {
        self.bytes.iter().sum::<usize>() as f64 * 8.0
    }

    /// Return whether the current window already has many times the steady bitrate.
    fn is_window_burst(&self) -> bool {
        let limit = |rates: [f64; TEMPORAL_LAYERS]| BURST_FACTOR * rates.iter().sum::<f64>() + BURST_MARGIN;
        self.rates.is_some_and(|rates| self.window_bits() > limit(rates) * WINDOW.as_secs_f64())
    }

    /// Return whether the layer has a burst now, or has recently had one.
    pub(crate) fn is_bursty(&self) -> bool {
        self.bursts.is_some() || self.is_window_burst()
    }

    /// Return the bitrate of all temporal layers up to `highest`, in bits per second. Bursts count towards the lowest temporal layer.
    pub(crate) fn rate(&self, highest: u8) -> Option<f64> {
        let spread = |bursts: &Bursts| bursts.average.max(bursts.bits / BURST_SPREAD.as_secs_f64());
        Some(
            self.rates?.iter().take(usize::from(highest) + 1).sum::<f64>() + self.bursts.as_deref().map_or(0.0, spread),
        )
    }

    /// Return the active temporal layers in ascending order.
    pub(crate) fn temporal_layers(&self, now: Instant) -> impl Iterator<Item = u8> {
        let is_active = move |last_packet: &Option<Instant>| last_packet.is_some_and(|at| now < at + INACTIVE_AFTER);
        self.last_packet.iter().zip(0..).filter(move |(last_packet, _)| is_active(last_packet)).map(|(_, layer)| layer)
    }
}
