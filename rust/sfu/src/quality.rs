//! Quality of the connection with a peer: packet loss in both directions, and the round-trip time.

use std::time::Duration;

/// Interval at which the measurements of a connection are evaluated.
pub(crate) const QUALITY_INTERVAL: Duration = Duration::from_secs(2);
/// Weight of the latest interval in the smoothed loss. An interval of audio has only 100 packets.
const SMOOTHING: f64 = 0.4;
/// Smallest change of the loss that is reported, in percent. A busy node must not report each of its connections in each interval.
const LOSS_STEP: u8 = 2;
/// Smallest change of the round-trip time that is reported.
const ROUND_TRIP_STEP: Duration = Duration::from_millis(100);

/// Measured quality of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quality {
    /// Share of the packets that the peer's own link has lost in its worse direction, before repair, in percent.
    pub loss: u8,
    /// Round-trip time. Zero until the peer's RTCP allows a measurement.
    pub round_trip: Duration,
}

#[derive(Default)]
pub(crate) struct QualityMeter {
    /// Sum and number of the loss fractions that the peer has reported in this interval.
    downlink: (f64, u32),
    loss: f64,
    round_trip: Duration,
    reported: Option<Quality>,
}

impl QualityMeter {
    /// Record the share of packets, from 0 to 1, that the peer has not received of one stream.
    pub(crate) fn record_downlink(&mut self, lost: f64) {
        self.downlink = (self.downlink.0 + lost, self.downlink.1.saturating_add(1));
    }

    pub(crate) fn record_round_trip(&mut self, round_trip: Option<Duration>) {
        self.round_trip = round_trip.unwrap_or(self.round_trip);
    }

    /// End an interval in which this share of the peer's own packets was lost. Return the quality if it is the first one, or differs
    /// noticeably from the one returned last.
    ///
    /// `uplink_loss` is None if the peer has been silent. A link that is down shows no gaps, but must not count as one without loss.
    pub(crate) fn evaluate(&mut self, uplink_loss: Option<f64>) -> Option<Quality> {
        let (sum, reports) = std::mem::take(&mut self.downlink);
        if uplink_loss.is_some() || reports > 0 {
            let latest = uplink_loss.unwrap_or(0.0).max(sum / f64::from(reports.max(1)));
            self.loss += SMOOTHING * (latest - self.loss);
        }
        let quality = Quality { loss: (100.0 * self.loss).round() as u8, round_trip: self.round_trip };
        let is_similar = |last: Quality| {
            last.loss.abs_diff(quality.loss) < LOSS_STEP
                && last.round_trip.abs_diff(quality.round_trip) < ROUND_TRIP_STEP
        };
        if self.reported.is_some_and(is_similar) {
            return None;
        }
        self.reported = Some(quality);
        self.reported
    }
}
